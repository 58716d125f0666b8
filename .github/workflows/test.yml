name: Test

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: '17 1 * * *'
  workflow_call:
    inputs:
      release:
        description: Also run the release suite
        type: boolean
        required: true
  workflow_dispatch:
    inputs:
      release:
        description: Also run the release suite
        type: boolean
        default: false

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  suite:
    name: ${{ matrix.script }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        script:
          - build
          - test
          - test:slow
          - test:histories
          - test:integration
          - test:release -- --shard 1/4
          - test:release -- --shard 2/4
          - test:release -- --shard 3/4
          - test:release -- --shard 4/4
        exclude:
          - script: ${{ (inputs.release || github.event_name == 'schedule') && 'none' || 'test:release -- --shard 1/4' }}
          - script: ${{ (inputs.release || github.event_name == 'schedule') && 'none' || 'test:release -- --shard 2/4' }}
          - script: ${{ (inputs.release || github.event_name == 'schedule') && 'none' || 'test:release -- --shard 3/4' }}
          - script: ${{ (inputs.release || github.event_name == 'schedule') && 'none' || 'test:release -- --shard 4/4' }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false

      - name: Load the kernel modules that nested engines need
        run: sudo modprobe --all overlay br_netfilter vxlan

      - name: Build the Debian machine
        run: docker build --tag windlass-ci --file .ci/Dockerfile .

      # A job's `container` would get the runner's Docker socket, and that engine cannot see the files of the tests.
      # Nested engines cannot enable cgroup controllers at the root of a private namespace, which has processes.
      - name: Run ${{ matrix.script }}
        env:
          SCRIPT: ${{ matrix.script }}
        run: |
          read -ra words <<<"$SCRIPT"
          docker run --init --privileged --cgroupns=host --shm-size=2g --env CI windlass-ci npm run "${words[@]}"
