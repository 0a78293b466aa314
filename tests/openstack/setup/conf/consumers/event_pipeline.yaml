sources: [{name: all, events: ["*"], sinks: [file]}]
sinks: [{name: file, publishers: ["file://@STATE@/state/ceilometer/events?json"]}]
