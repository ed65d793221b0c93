# A short list: each linter is here for a bug that it finds. `make lint` runs go vet itself.
version: "2"
linters:
  default: none
  enable: [bodyclose, copyloopvar, depguard, errcheck, errorlint, exhaustive, gosec, ineffassign, misspell, nilerr, noctx, revive, sloglint, staticcheck, unconvert, unparam, unused]
  settings:
    depguard:
      rules: # from internal/conventions, by `make lint-rules`
        rule-01:
          list-mode: lax
          files: ["!$test", "${config-path}/internal/**"]
          deny: [{pkg: etcd-steward/backup, desc: "nothing imports a higher layer"}]
        rule-02:
          list-mode: lax
          files: ["!$test", "${config-path}/internal/**"]
          deny: [{pkg: etcd-steward/membership, desc: "nothing imports a higher layer"}]
        rule-03:
          list-mode: lax
          files: ["!$test", "${config-path}/internal/**"]
          deny: [{pkg: etcd-steward/restore, desc: "nothing imports a higher layer"}]
        rule-04:
          list-mode: lax
          files: ["!$test", "${config-path}/internal/**"]
          deny: [{pkg: etcd-steward/cmd, desc: "nothing imports a higher layer"}]
        rule-05:
          list-mode: lax
          files: ["!$test", "${config-path}/internal/**"]
          deny: [{pkg: etcd-steward/integration, desc: "nothing imports a higher layer"}]
        rule-06:
          list-mode: lax
          files: ["!$test", "${config-path}/backup/**"]
          deny: [{pkg: etcd-steward/membership, desc: "nothing imports a higher layer"}]
        rule-07:
          list-mode: lax
          files: ["!$test", "${config-path}/backup/**"]
          deny: [{pkg: etcd-steward/restore, desc: "nothing imports a higher layer"}]
        rule-08:
          list-mode: lax
          files: ["!$test", "${config-path}/backup/**"]
          deny: [{pkg: etcd-steward/cmd, desc: "nothing imports a higher layer"}]
        rule-09:
          list-mode: lax
          files: ["!$test", "${config-path}/backup/**"]
          deny: [{pkg: etcd-steward/integration, desc: "nothing imports a higher layer"}]
        rule-10:
          list-mode: lax
          files: ["!$test", "${config-path}/membership/**"]
          deny: [{pkg: etcd-steward/restore, desc: "nothing imports a higher layer"}]
        rule-11:
          list-mode: lax
          files: ["!$test", "${config-path}/membership/**"]
          deny: [{pkg: etcd-steward/cmd, desc: "nothing imports a higher layer"}]
        rule-12:
          list-mode: lax
          files: ["!$test", "${config-path}/membership/**"]
          deny: [{pkg: etcd-steward/integration, desc: "nothing imports a higher layer"}]
        rule-13:
          list-mode: lax
          files: ["!$test", "${config-path}/restore/**"]
          deny: [{pkg: etcd-steward/cmd, desc: "nothing imports a higher layer"}]
        rule-14:
          list-mode: lax
          files: ["!$test", "${config-path}/restore/**"]
          deny: [{pkg: etcd-steward/integration, desc: "nothing imports a higher layer"}]
        rule-15:
          list-mode: lax
          files: ["!$test", "${config-path}/cmd/**"]
          deny: [{pkg: etcd-steward/integration, desc: "nothing imports a higher layer"}]
        rule-16:
          list-mode: lax
          files: ["!$test", "${config-path}/cmd/internal/**"]
          deny: [{pkg: etcd-steward/cmd/steward, desc: "logic knows no flags or screens"}]
        rule-17:
          list-mode: lax
          files: ["!$test", "${config-path}/internal/host/**"]
          deny: [{pkg: go.etcd.io/etcd/client, desc: "detection does not connect to etcd"}]
        rule-18:
          list-mode: lax
          files: ["!$test", "!${config-path}/internal/host/control/**", "!${config-path}/integration/**"]
          deny: [{pkg: github.com/coreos/go-systemd/v22/dbus, desc: "one package starts and stops units"}]
        rule-19:
          list-mode: lax
          files: ["!$test", "!${config-path}/backup/store/**", "!${config-path}/integration/**"]
          deny: [{pkg: github.com/aws, desc: "one package uses S3"}]
        rule-20:
          list-mode: lax
          files: ["!$test", "!${config-path}/backup/store/**", "!${config-path}/integration/**"]
          deny: [{pkg: github.com/Azure, desc: "one package uses Azure"}]
        rule-21:
          list-mode: lax
          files: ["!$test", "!${config-path}/backup/dbfile/**", "!${config-path}/restore/datadir/**", "!${config-path}/restore/survivor/salvage/**", "!${config-path}/integration/**"]
          deny: [{pkg: go.etcd.io/bbolt, desc: "one package reads etcd's file, one finishes it, and one makes a new one of a damaged one"}]
        rule-22:
          list-mode: lax
          files: ["!$test", "!${config-path}/backup/dbfile/**", "!${config-path}/restore/datadir/**", "!${config-path}/restore/survivor/**", "!${config-path}/integration/**"]
          deny: [{pkg: go.etcd.io/etcd/server, desc: "etcd's server packages have no stable API"}]
        rule-23:
          list-mode: lax
          files: ["!$test", "!${config-path}/restore/datadir/**", "!${config-path}/integration/**"]
          deny: [{pkg: go.etcd.io/etcd/etcdutl, desc: "one package builds data directories"}]
        rule-24:
          list-mode: lax
          files: ["!$test", "!${config-path}/restore/kube/**", "!${config-path}/cmd/internal/health/diagnosis/**", "!${config-path}/integration/**"]
          deny: [{pkg: k8s.io, desc: "only restore/kube knows Kubernetes, and one package its container runtime"}]
        rule-25:
          list-mode: lax
          files: ["!$test", "!${config-path}/restore/kube/**", "!${config-path}/integration/**"]
          deny: [{pkg: sigs.k8s.io, desc: "only restore/kube knows Kubernetes"}]
        rule-26:
          list-mode: lax
          files: ["!$test", "!${config-path}/cmd/stewardd/**", "!${config-path}/cmd/steward/internal/command/**", "!${config-path}/cmd/steward/internal/app/**"]
          deny: [{pkg: github.com/urfave/cli, desc: "commands declare their flags through package command"}]
        rule-27:
          list-mode: lax
          files: ["!$test", "!${config-path}/internal/term/live/**"]
          deny: [{pkg: charm.land, desc: "one package draws live screens"}]
        rule-28:
          list-mode: lax
          files: ["!$test", "!${config-path}/internal/term/**"]
          deny: [{pkg: github.com/jedib0t, desc: "one package writes tables"}]
    gosec:
      # G304, G703: the tool opens what its user names. G115: conversions between etcd's uint64 and int64 are checked where they matter.
      # G204: the lab starts binaries that it built. G301, G306: modes are deliberate and tested.
      excludes: [G115, G204, G301, G304, G306, G703]
    exhaustive:
      # A default must not stand for "unread" or "unknown". Only the types of the packages fact and timeline are
      # checked; the linter can only exclude, so the pattern matches every path with another ending.
      ignore-types: '([^te]|[^c]t|[^a]ct|[^f]act|[^n]e|[^i]ne|[^l]ine|[^e]line|[^m]eline)\.\w+$'
    revive:
      rules: [{name: exported}, {name: package-comments}, {name: error-strings}, {name: receiver-naming}, {name: indent-error-flow}]
  exclusions:
    generated: strict
    rules:
      - {path: _test\.go, linters: [gosec, errcheck, noctx, unparam, revive, bodyclose]}
      - {path: integration/, linters: [gosec, noctx]}
      # The users' keys are of these kinds, and age cannot mix them with post-quantum ones.
      - {linters: [staticcheck], text: 'SA1019: filippo.io/age.*not post-quantum'}
issues: {max-issues-per-linter: 0, max-same-issues: 0} # all at once
formatters:
  enable: [gofumpt]
  settings:
    gofumpt: {module-path: etcd-steward}
