name: soak
on:
  schedule: [{cron: "17 2 * * 0"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  vulnerabilities:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/setup-go@v5
        with: {go-version: 1.27.x, check-latest: true, cache-dependency-path: "**/go.sum"}
      - run: go run golang.org/x/vuln/cmd/govulncheck@latest ./cmd/...
  # A hosted job ends after six hours, so several share each long part.
  soak:
    strategy:
      fail-fast: false
      matrix:
        part:
          - soak-backup
          - soak-cmd SHARD=1/3
          - soak-cmd SHARD=2/3
          - soak-cmd SHARD=3/3
          - soak-integration SHARD=1/12
          - soak-integration SHARD=2/12
          - soak-integration SHARD=3/12
          - soak-integration SHARD=4/12
          - soak-integration SHARD=5/12
          - soak-integration SHARD=6/12
          - soak-integration SHARD=7/12
          - soak-integration SHARD=8/12
          - soak-integration SHARD=9/12
          - soak-integration SHARD=10/12
          - soak-integration SHARD=11/12
          - soak-integration SHARD=12/12
          - soak-internal
          - soak-membership SHARD=1/2
          - soak-membership SHARD=2/2
          - soak-restore
          - soak-kubernetes
          - soak-race SHARD=1/3
          - soak-race SHARD=2/3
          - soak-race SHARD=3/3
          - soak-histories
          - fuzz
          - mutants
    runs-on: ubuntu-24.04
    container:
      image: golang:1.27-bookworm
      # The kubelets of the test machines need the host's cgroup controllers.
      options: --privileged --init --cgroupns=host
      # The machines' disks are overlays, which cannot lie on the container's own.
      volumes: [/tmp]
    timeout-minutes: 350
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false, fetch-depth: 0}
      - run: git config --global --add safe.directory "$PWD"
      - run: make ${{ matrix.part }}
