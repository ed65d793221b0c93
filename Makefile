# etcd-steward. `make demo` shows it work, `make test` tests it, and `make help` lists the rest.
VERSION ?= $(shell cat internal/version/VERSION)$(if $(shell git status --porcelain -uno 2>/dev/null),-dirty)
COMMIT  ?= $(shell git rev-parse --short=12 HEAD 2>/dev/null || echo unknown)
LDFLAGS  = -s -w -X etcd-steward/internal/version.Version=$(VERSION) -X etcd-steward/internal/version.Commit=$(COMMIT)
PREFIX  ?= /usr/local
UNITDIR  = /etc/systemd/system
ZSHDIR   = $(PREFIX)/share/zsh/site-functions
PROGRAMS = bin
SHELL    = /bin/bash -o pipefail

# Programs, tests and linters share these settings, so each package is compiled once, also across clones.
# Inlining in the generated AWS clients costs 1.5 MB, and they wait for the network anyway.
export CGO_ENABLED = 0
export GOFLAGS = -buildvcs=false -trimpath -gcflags=all=-dwarf=false '-gcflags=github.com/aws/aws-sdk-go-v2/service/...=-dwarf=false -l'
# The compiler and the linker trade memory for time.
GOBUILD = GOGC=400 go build
# Without keys, the AWS SDK would ask the metadata service of EC2.
export AWS_EC2_METADATA_DISABLED = true

.PHONY: help build demo demo-s3 check tools setup test test-guards test-extended test-system test-race test-portable \
  test-affected soak fuzz mutants bench lint lint-rules fmt count install tarball release image clean bin/demo bin/suite \
  test-programs machine-programs
help: ## list the targets
	@grep -h -E '^[a-z0-9-]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*##/\t/' | expand -t 15
	@echo "PKG and RUN narrow the tests: make test PKG=./restore RUN=TestAnyMoment"

include integration/tools/tools.mk
include integration/tools/azurite/azurite.mk

build: ## bin/steward and bin/stewardd
	@echo "building steward and stewardd (the first build takes a few minutes)"
	@$(GOBUILD) -ldflags '$(LDFLAGS)' -o $(PROGRAMS)/ ./cmd/steward ./cmd/stewardd
bin/demo bin/suite:
	@$(GOBUILD) -ldflags '-s -w' -o bin/ ./integration/$(@F)

demo: build bin/demo ## back a cluster up, lose it, and restore it; needs no root
	@bin/demo
demo-s3: build bin/demo bin/tools/versitygw ## the same on a real S3 server
	@bin/demo -s3

tools: $(TOOLS) ## etcd 3.5 to 3.7, its tools, an S3 server and age, in bin/tools
setup: ## install the Debian packages and build the tools that test-system needs; as root
	@integration/setup
	@$(MAKE) --silent tools $(SYSTEM_TOOLS)

# The tests start programs without the ID of the commit, so that a commit alone makes no test run again.
TESTED = $(CURDIR)/bin/programs
test-programs:
	@echo "building steward and stewardd for the tests (the first build takes a few minutes)"
	@$(GOBUILD) -ldflags '-s -w' -o "$(TESTED)/" ./cmd/steward ./cmd/stewardd
# Every machine gets a copy of one installation. steward only checks that a page of the manual exists, so the
# pages are empty there, and an edit to one does not concern every test with machines.
machine-programs: test-programs build
	@$(GOBUILD) -ldflags '-s -w' -o "$(TESTED)/" ./integration/kubelet ./integration/pause ./cmd/steward/testdata/age-plugin-token
	@GOGC=400 go test -c -vet=off -ldflags '-s -w' -o "$(TESTED)/" ./cmd/steward
	@rm -rf bin/programs/installed
	@$(MAKE) --silent install PROGRAMS=bin/programs DESTDIR=bin/programs/installed
	@find bin/programs/installed -name '*.md' -exec truncate -s 0 {} +

# docs/develop/testing.md describes the tiers. PKG and RUN narrow them: make test PKG=./restore RUN=TestAnyMoment
PKG      = ./...
RUN      =
NARROWED = $(value RUN)$(filter-out ./...,$(PKG))
STEWARD_PROGRAMS ?= $(TESTED)
SUITE    = STEWARD_PROGRAMS="$(STEWARD_PROGRAMS)" bin/suite -log bin/$@ -run '$(value RUN)' \
  $(if $(SHARD),-shard '$(SHARD)') $(if $(ISOLATE),-exec "$(CURDIR)/integration/isolate")
ROOTLESS = tools build test-programs bin/suite
check: lint ## lint, and the tests that start no server
	go test -short -vet=off $(PKG)
ifeq ($(NARROWED),)
test: $(MAIN_TOOLS) test-programs bin/suite ## the rules, and the main job on real etcd and S3; needs no root
	@$(SUITE) main $(PKG)
	@echo "The other tests that need no root: make test-guards test-extended"
	@echo "All of CI's tests that your change can affect: sudo make test-affected"
test-guards: $(MAIN_TOOLS) build test-programs bin/suite ## the conventions, the promises of compatibility, and the manual
	@$(SUITE) guards $(PKG)
test-extended: $(ROOTLESS) ## the other tests that need no root
	@$(SUITE) extended $(PKG)
test-system: setup machine-programs bin/suite ## machines, Kubernetes, packages, and the next two; as root
	@$(SUITE) system,portable,race $(PKG)
else
test test-guards test-extended: $(ROOTLESS)
	@$(SUITE) main,guards,extended $(PKG)
test-system: setup machine-programs bin/suite
	@$(SUITE) system $(PKG)
endif
test-race: $(ROOTLESS) ## the concurrent packages, or PKG, under the race detector; needs a C compiler
	@$(SUITE) $(if $(NARROWED),race-all,race) $(PKG)
test-portable: tools test-programs bin/suite ## the commands for a laptop, without the system calls that only Linux has
	@$(SUITE) portable $(PKG)

# The settings are those of .ci/run, so that a pass stands for one in CI.
test-affected: export CI = true
test-affected: override STEWARD_PROGRAMS = $(TESTED)
# If lint fails, the cheap tiers still run, so that one run names all that a change has forgotten.
AFFECTED = if $(MAKE) --no-print-directory lint; then $(SUITE) -reuse -first guards,main $(LATER_TIERS) $(PKG); \
  else $(SUITE) -reuse guards,main $(PKG); echo "make lint has failed, so no further test was run"; exit 1; fi
ifeq ($(shell id -u),0)
test-affected: export STEWARD_PREPARED = 1
test-affected: ISOLATE = 1
test-affected: LATER_TIERS = extended,system,portable,race
test-affected: setup machine-programs bin/suite ## lint, and all of CI's tests that have not passed on the same inputs
	@$(AFFECTED)
else
test-affected: LATER_TIERS = extended,portable,race
test-affected: $(ROOTLESS)
	@$(AFFECTED)
	@echo "Any tests that need root were left out. To include them, repeat this with sudo."
endif

SOAK_TREES = $(addprefix soak-,backup cmd integration internal membership restore)
SOAK_PARTS = $(SOAK_TREES) soak-kubernetes soak-race soak-histories
.PHONY: soak-setup soak-lives $(SOAK_PARTS)
soak: $(SOAK_PARTS) fuzz mutants ## every layout, version and kill point, for many hours; docs/develop/testing.md names its parts
$(SOAK_PARTS): soak-setup machine-programs bin/suite
soak-setup: setup
	@integration/setup soak
soak-backup: bin/tools/seaweedfs
soak-backup soak-integration: bin/tools/garage
soak-integration: bin/tools/previous bin/tools/promtool bin/tools/coredns
$(SOAK_TREES): soak-%:
	@$(SUITE) soak ./$*/...
soak-kubernetes: $(call kubernetes,1.36)
	@STEWARD_KUBERNETES=1.36 $(SUITE) soak ./restore/drill ./integration/kubedrill ./integration/kubelet ./restore/kube/...
soak-race:
	@STEWARD_SYSTEM=1 $(SUITE) race-all $(PKG)
SOAK ?= 8
soak-histories: RUN = TestExact|TestAnyCover|TestStorm|TestCoverRandom
soak-histories:
	for i in $$(seq $(SOAK)); do STEWARD_REVISIONS=100000 STEWARD_SOAK=5m \
	  $(SUITE) race-all ./backup/rebuild ./backup/changelog ./backup/recorder ./cmd/stewardd || exit; done
# soak-cmd and soak-integration include these lives.
SIMULATED = 2000
REAL      = 100
soak-lives: RUN = TestRandomLives
soak-lives: tools test-programs bin/suite
	@STEWARD_LIVES=$(SIMULATED) $(SUITE) soak ./cmd/internal/simlives
	@STEWARD_LIVES=$(REAL) $(SUITE) soak ./integration/lives
fuzz: ## every fuzz target for 10,000,000 executions, which takes hours (docs/develop/testing.md)
	go run ./integration/fuzz
mutants: ## whether the tests of the pure packages kill 200 random mutants (docs/develop/testing.md)
	go run ./integration/mutation
# The linter's cache has absolute paths: one that clones share misses the //nolint comments of a deleted clone.
lint: bin/tools/golangci-lint ## the compiler, vet, and golangci-lint, which also checks the import rules
	$(GOBUILD) ./...
	GOGC=400 go vet ./...
	GOGC=400 GOOS=darwin GOARCH=arm64 go vet ./cmd/steward/internal/app ./internal/platform
	GOGC=200 GOLANGCI_LINT_CACHE="$(CURDIR)/bin/lint-cache" bin/tools/golangci-lint run ./...
lint-rules: ## write the import rules of internal/conventions into .golangci.yml
	STEWARD_UPDATE=1 go test -count=1 -run '^TestLintRules$$' ./internal/conventions
fmt: bin/tools/golangci-lint
	bin/tools/golangci-lint fmt ./...
PRODUCT = $(shell git ls-files 'cmd/*.go' 'backup/*.go' 'restore/*.go' 'membership/*.go' 'internal/*.go' | grep -v _test.go)
count: ## the size of the product: packages, files, lines, and lines that are neither blank nor comments
	@echo "$(words $(sort $(dir $(PRODUCT)))) packages, $(words $(PRODUCT)) files, $$(cat $(PRODUCT) | wc -l) lines," \
	  "$$(cat $(PRODUCT) | grep -cvE '^\s*(//|$$)') of code"
bench: setup build bin/tools/previous ## measure, and update docs/reference/performance.md; BENCH='-only fleet' runs one benchmark
	go run ./integration/bench $(BENCH)

bin/steward bin/stewardd:
	$(MAKE) build
# PROGRAMS can be for another architecture, so bin/steward prints the man page and the completions.
install: bin/steward bin/stewardd ## install what `make build` built below PREFIX and /etc, without Go (DESTDIR is honoured)
	install -Dm755 -t $(DESTDIR)$(PREFIX)/bin $(PROGRAMS)/steward $(PROGRAMS)/stewardd
	install -Dm644 -t $(DESTDIR)$(UNITDIR) $(UNITS)
	install -Dm644 systemd/steward.sysusers $(DESTDIR)/usr/lib/sysusers.d/steward.conf
	install -Dm644 systemd/steward.tmpfiles $(DESTDIR)/usr/lib/tmpfiles.d/steward.conf
	install -Dm644 -t $(DOCDIR) systemd/steward.yaml.example systemd/10-kubespray.conf LICENSE
	cd docs && find . -type f ! -name '*.go' | while read -r file; do install -Dm644 "$$file" "$(abspath $(DOCDIR))/$$file" || exit; done
	install -Dm644 -t $(DESTDIR)$(PREFIX)/share/man/man8 systemd/package/stewardd.8
	$(LOCATE) -i -e 's|/usr/local/bin|$(PREFIX)/bin|' $(addprefix $(DESTDIR)$(UNITDIR)/,$(notdir $(UNITS)))
	$(LOCATE) -i $(DOCDIR)/steward.yaml.example $(DOCDIR)/monitoring/alerts.yaml $(DESTDIR)$(PREFIX)/share/man/man8/stewardd.8
	find $(DOCDIR) -name '*.md' -exec $(REPREFIX) -i {} +
	bin/steward man | $(LOCATE) | $(PUT) $(DESTDIR)$(PREFIX)/share/man/man8/steward.8
	bin/steward completion bash | $(PUT) $(DESTDIR)$(PREFIX)/share/bash-completion/completions/steward
	bin/steward completion zsh | $(PUT) $(DESTDIR)$(ZSHDIR)/_steward
	bin/steward completion fish | $(PUT) $(DESTDIR)$(PREFIX)/share/fish/vendor_completions.d/steward.fish
	[ -n "$(DESTDIR)" ] || { systemd-sysusers && systemd-tmpfiles --create && systemctl daemon-reload; }
UNITS  = $(wildcard systemd/*.service systemd/*.path systemd/*.timer)
DOCDIR = $(DESTDIR)$(PREFIX)/share/doc/etcd-steward
PUT    = install -Dm644 /dev/stdin
# A master has no source tree, so installed files name the manual by its path.
REPREFIX = sed -E -e 's|/usr/local/share/doc/|$(PREFIX)/share/doc/|g'
LOCATE   = $(REPREFIX) -e 's,(^|[ (])docs/,\1$(PREFIX)/share/doc/etcd-steward/,g'

SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null || date +%s)
PACK    = VERSION=$(VERSION) SOURCE_DATE_EPOCH=$(SOURCE_DATE_EPOCH) systemd/package/pack
ARCHS   = amd64 arm64
RELEASE = bin/release
tarball: build ## bin/etcd-steward.tar.gz, for machines without Go (docs/start/install.md)
	rm -rf bin/tarball
	LEVEL=6 $(PACK) $$(go env GOARCH) bin bin/tarball tar
	mv bin/tarball/*.tar.gz bin/etcd-steward.tar.gz && rmdir bin/tarball
release: build bin/tools/nfpm ## packages for amd64 and arm64, the chart and the playbooks in bin/release, reproducibly (docs/develop/releasing.md)
	rm -f $(RELEASE)/etcd-steward[-_]* $(RELEASE)/SHA256SUMS
	for arch in $(ARCHS); do \
	  GOOS=linux GOARCH=$$arch GOAMD64=v1 GOARM64=v8.0 $(MAKE) --no-print-directory build PROGRAMS=bin/linux-$$arch && \
	  $(PACK) $$arch bin/linux-$$arch $(RELEASE) tar deb rpm sbom && \
	  GOOS=darwin GOARCH=$$arch GOAMD64=v1 GOARM64=v8.0 $(GOBUILD) -ldflags '$(LDFLAGS)' -o bin/darwin-$$arch/ ./cmd/steward && \
	  $(PACK) $$arch bin/darwin-$$arch $(RELEASE) darwin || exit; done
	$(PACK) amd64 bin $(RELEASE) chart playbooks
	cd $(RELEASE) && sha256sum etcd-steward[-_]* | LC_ALL=C sort -k2 >SHA256SUMS
ENGINE ?= podman
IMAGE  ?= localhost/etcd-steward:latest
CAS    ?= $(firstword $(wildcard /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt))
image: build ## the container IMAGE, built by ENGINE: podman or buildah (docs/reference/setup.md)
	install -Dm755 -t bin/image bin/steward bin/stewardd
	install -m644 $(CAS) bin/image/ca-certificates.crt
	$(ENGINE) build -f systemd/container/Containerfile -t $(IMAGE) bin/image
clean:
	rm -rf bin
