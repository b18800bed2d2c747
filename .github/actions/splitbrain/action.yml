name: Splitbrain
description: Runs a Splitbrain suite or search, writes the job summary, and uploads the runs unless it passes.
inputs:
  command:
    description: The arguments of `splitbrain`, such as `run my-store.yaml` or `explore my-store.yaml --budget 10m`. They must not include `--out`.
    default: run
  install:
    description: The arguments of `splitbrain install`, such as `redis` or `etcd@3.6`.
    default: ""
  artifact:
    description: The name of the artifact with the failed runs. It must differ between the jobs of a matrix.
    default: splitbrain-runs
runs:
  using: composite
  steps:
    # A branch may move, so only a pinned commit is cached.
    - name: Find the version
      id: version
      shell: bash
      run: '[[ ! $ACTION_REF =~ ^[0-9a-f]{40}$ ]] || echo "commit=$ACTION_REF" >>"$GITHUB_OUTPUT"'
      env:
        ACTION_REF: ${{ github.action_ref }}
    - name: Restore Splitbrain
      id: restore
      if: steps.version.outputs.commit
      uses: actions/cache/restore@v4
      with:
        path: ${{ runner.temp }}/splitbrain
        key: splitbrain-${{ runner.arch }}-${{ steps.version.outputs.commit }}
    - name: Install Splitbrain
      shell: bash
      run: '"$GITHUB_ACTION_PATH/action.sh" install'
      env:
        # In `run`, these two contexts would describe the shell instead of this action.
        ACTION_REPOSITORY: ${{ github.action_repository }}
        ACTION_REF: ${{ github.action_ref }}
        STORES: ${{ inputs.install }}
    # A step of its own saves the program even if the suite then fails.
    - name: Save Splitbrain
      if: steps.version.outputs.commit && steps.restore.outputs.cache-hit != 'true'
      uses: actions/cache/save@v4
      with:
        path: ${{ runner.temp }}/splitbrain
        key: ${{ steps.restore.outputs.cache-primary-key }}
    - name: Allow user namespaces
      shell: bash
      run: '"$GITHUB_ACTION_PATH/action.sh" allow-namespaces'
    - name: Test the store
      shell: bash
      # When the job is cancelled, only the step's first process gets a signal.
      run: exec "$GITHUB_ACTION_PATH/action.sh" test
      env:
        COMMAND: ${{ inputs.command }}
    # An upload of the directory would lose hidden files, empty directories and modes, and would include the
    # files that may hold a secret.
    - name: Pack the runs
      if: failure() || cancelled()
      shell: bash
      run: '"$GITHUB_ACTION_PATH/action.sh" pack'
    - name: Upload the runs
      if: failure() || cancelled()
      uses: actions/upload-artifact@v4
      with:
        name: ${{ inputs.artifact }}
        path: ${{ runner.temp }}/splitbrain-runs.tar
        if-no-files-found: ignore
