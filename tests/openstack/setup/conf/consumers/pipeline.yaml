sources: [{name: all, meters: ["*"], sinks: [file]}]
sinks: [{name: file, publishers: ["file://@STATE@/state/ceilometer/samples?json"]}]
