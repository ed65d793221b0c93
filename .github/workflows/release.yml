name: release
on:
  push: {tags: ["v*"]}
permissions: {contents: write, packages: write}
jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/setup-go@v5
        with: {go-version: 1.27.x, check-latest: true, cache-dependency-path: "**/go.sum"}
      - name: Check that the tag has the number of the sources
        run: test "$GITHUB_REF_NAME" = "v$(cat internal/version/VERSION)"
      - run: env -u CI make test test-guards test-extended
      - run: make release
      - name: Publish the image
        run: |
          image="ghcr.io/${GITHUB_REPOSITORY,,}:${GITHUB_REF_NAME#v}"
          make image IMAGE="$image"
          podman login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          podman push "$image"
      - name: Publish the files, with this release's part of the changelog
        run: |
          awk '/^## /{n++; next} n == 1' CHANGELOG.md >bin/notes.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file bin/notes.md bin/release/*
