name: Kilonova
description: Starts an OpenStack-compatible cloud on the runner, and gives its credentials to the following steps.
branding:
  icon: cloud
  color: purple

inputs:
  arguments:
    description: Options of `kilonova up`, such as `--hosts 20 --seed 1`. Put quotes around values with spaces.
    default: ""
  admin:
    description: With `true`, the following steps act as the administrator, and otherwise as the user demo.
    default: "false"
  client:
    description: With `true`, the `openstack` command is installed too.
    default: "true"

outputs:
  url:
    description: The address of the cloud.
    value: ${{ steps.start.outputs.url }}
  state-dir:
    description: The directory with clouds.yaml and kilonova.log.
    value: ${{ steps.start.outputs.state-dir }}

runs:
  using: composite
  steps:
    - name: Install Kilonova
      shell: bash
      env:
        CLIENT: ${{ inputs.client }}
      run: |
        # Only the commands get into PATH, so that the job keeps its own python and pip.
        home=$RUNNER_TEMP/kilonova
        mkdir -p "$home/bin"
        # The job may use this variable for something else, such as a version in its matrix.
        "${PYTHON:-false}" -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null || unset PYTHON
        sh "$GITHUB_ACTION_PATH/tools/venv.sh" "$home/cloud" requirements/runtime.lock editable
        ln -sf "$home/cloud/bin/kilonova" "$home/bin"
        if [ "$CLIENT" = true ]; then
          sh "$GITHUB_ACTION_PATH/tools/venv.sh" "$home/client" requirements/client.lock
          ln -sf "$home/client/bin/openstack" "$home/bin"
        fi
        echo "$home/bin" >>"$GITHUB_PATH"

    - name: Start the cloud
      id: start
      shell: bash
      env:
        ADMIN: ${{ inputs.admin }}
        ARGUMENTS: ${{ inputs.arguments }}
      run: |
        KILONOVA_STATE_DIR=$(mktemp -d "$RUNNER_TEMP/kilonova/state.XXXXXX")
        export KILONOVA_STATE_DIR
        # xargs splits at spaces and respects quotes, but runs nothing that is in the text.
        xargs kilonova up --detach <<<"--port 0 $ARGUMENTS"

        # A step cannot unset variables of the job, so those of another cloud become empty.
        for name in "${!OS_@}"; do echo "$name="; done >>"$GITHUB_ENV"
        if [ "$ADMIN" = true ]; then credentials=$(kilonova env --admin); else credentials=$(kilonova env); fi
        eval "$credentials"
        echo "::add-mask::$OS_PASSWORD"
        env | grep -E '^(OS_[A-Z_]+|KILONOVA_STATE_DIR|NO_PROXY|no_proxy)=' >>"$GITHUB_ENV"
        printf '%s\n' "url=${OS_AUTH_URL%/identity*}" "state-dir=$KILONOVA_STATE_DIR" >>"$GITHUB_OUTPUT"
