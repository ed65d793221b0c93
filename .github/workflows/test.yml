name: test
on:
  push: {branches: [main]}
  pull_request:
permissions: {contents: read}
jobs:
  make:
    strategy:
      fail-fast: false
      matrix: {target: [lint, test, test-guards, test-extended]}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/setup-go@v5
        with: {go-version: 1.27.x, check-latest: true, cache-dependency-path: "**/go.sum"}
      # With CI set, a test fails if it needs root or a program that is missing. .ci/run has both.
      - run: env -u CI make ${{ matrix.target }}
