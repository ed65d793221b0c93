# etcd-steward. `make demo` shows it work; `make test` proves it. `make help` lists the rest.
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo unknown)
COMMIT  ?= $(shell git rev-parse --short=12 HEAD 2>/dev/null || echo unknown)
LDFLAGS  = -s -w -X etcd-steward/internal/version.Version=$(VERSION) -X etcd-steward/internal/version.Commit=$(COMMIT)
# Inlining in the generated AWS clients costs 1.5 MB, and they wait for the network anyway.
GCFLAGS  = github.com/aws/aws-sdk-go-v2/service/...=-l
GOBUILD  = CGO_ENABLED=0 go build -trimpath -buildvcs=false
PREFIX  ?= /usr/local
UNITDIR  = /etc/systemd/system
ZSHDIR   = $(PREFIX)/share/zsh/site-functions
PROGRAMS = bin
T        = integration/tools
SHELL    = /bin/bash -o pipefail
TOOLS    = $(addprefix bin/tools/,etcd-3.5 etcd-3.6 etcd-3.7 etcdctl etcdutl versitygw minio age age-keygen age-plugin-tagtest nfpm promtool kwok kubernetes-1.34) $(KUBERNETES)
KUBERNETES = $(addprefix bin/tools/,kube-apiserver kube-controller-manager kube-scheduler kubectl kubelet)
KUBE     = k8s.io/component-base/version.git

.PHONY: help build check tools setup test test-race test-full test-load test-kube soak fuzz mutants demo bench lint lint-rules fmt count install tarball release image clean
help: ## list the targets
	@grep -E '^[a-z]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*##/\t/' | expand -t 10

build: ## bin/steward and bin/stewardd
	$(GOBUILD) -gcflags '$(GCFLAGS)' -ldflags '$(LDFLAGS)' -o $(PROGRAMS)/ ./cmd/steward ./cmd/stewardd

check: lint ## for every edit: vet, lint, and the tests that start no server and no machine
	go test -short -trimpath ./...

tools: $(TOOLS) ## the real etcd 3.5, 3.6, 3.7, etcdctl, etcdutl, versitygw, MinIO, age, Kubernetes and kwok that the tests run
bin/tools/etcd-%: $(T)/etcd-%/go.mod $(T)/etcd-%/go.sum
	cd $(T)/etcd-$* && $(GOBUILD) -o $(CURDIR)/$@ go.etcd.io/etcd/server/v3
bin/tools/etcdctl bin/tools/etcdutl: $(T)/etcd-3.7/go.mod $(T)/etcd-3.7/go.sum
	cd $(T)/etcd-3.7 && $(GOBUILD) -o $(CURDIR)/$@ go.etcd.io/etcd/$(@F)/v3
bin/tools/versitygw: $(T)/versitygw/go.mod $(T)/versitygw/go.sum
	cd $(T)/versitygw && $(GOBUILD) -o $(CURDIR)/$@ github.com/versity/versitygw/cmd/versitygw
bin/tools/minio: $(T)/minio/go.mod $(T)/minio/go.sum
	cd $(T)/minio && $(GOBUILD) -o $(CURDIR)/$@ github.com/minio/minio
bin/tools/seaweedfs: $(T)/seaweedfs/go.mod $(T)/seaweedfs/go.sum # for soak alone: it takes 7 minutes
	cd $(T)/seaweedfs && $(GOBUILD) -o $(CURDIR)/$@ github.com/seaweedfs/seaweedfs/weed
bin/tools/age bin/tools/age-keygen: $(T)/age/go.mod $(T)/age/go.sum
	cd $(T)/age && $(GOBUILD) -o $(CURDIR)/$@ filippo.io/age/cmd/$(@F)
bin/tools/nfpm: $(T)/nfpm/go.mod $(T)/nfpm/go.sum
	cd $(T)/nfpm && $(GOBUILD) -o $(CURDIR)/$@ github.com/goreleaser/nfpm/v2/cmd/nfpm
bin/tools/promtool: $(T)/promtool/go.mod $(T)/promtool/go.sum # without the SDKs of all clouds
	cd $(T)/promtool && $(GOBUILD) -tags remove_all_sd -o $(CURDIR)/$@ github.com/prometheus/prometheus/cmd/promtool
bin/tools/age-plugin-tagtest: $(T)/age/go.mod $(T)/age/go.sum
	cd $(T)/age && $(GOBUILD) -o $(CURDIR)/$@ filippo.io/age/tag/internal/$(@F)
$(KUBERNETES): $(T)/kubernetes/go.mod $(T)/kubernetes/go.sum
	cd $(T)/kubernetes && $(GOBUILD) -ldflags '-s -w -X $(KUBE)Version=v1.36.3 -X $(KUBE)Major=1 -X $(KUBE)Minor=36' \
	  -o $(CURDIR)/$@ k8s.io/kubernetes/cmd/$(@F)
bin/tools/kubernetes-1.34:
	@$(T)/kubernetes/older 1.34.3 $@
bin/tools/kwok: $(T)/kubernetes/go.mod $(T)/kubernetes/go.sum
	cd $(T)/kubernetes && $(GOBUILD) -ldflags '-s -w' -o $(CURDIR)/$@ sigs.k8s.io/kwok/cmd/kwok
# The version that must be able to share a plan with this one. After a release, this is its tag.
PREVIOUS = 3a8523ba43b7
bin/tools/previous: Makefile
	rm -rf $@ $@.src && mkdir -p $@.src && git archive $(PREVIOUS) | tar -x -C $@.src
	$(MAKE) -C $@.src build VERSION=previous COMMIT=$(PREVIOUS) && mv $@.src/bin $@ && rm -rf $@.src
bin/tools/golangci-lint: $(T)/golangci-lint/go.mod $(T)/golangci-lint/go.sum
	cd $(T)/golangci-lint && $(GOBUILD) -o $(CURDIR)/$@ github.com/golangci/golangci-lint/v2/cmd/golangci-lint

setup: ## install what the tests need besides Go: Debian packages, and as root the root file system of test machines
	@integration/setup
# Without this every process sleeps for a second when it exits under the race detector, and the tests start hundreds.
export GORACE = atexit_sleep_ms=0
# Without keys, the AWS SDK would ask the metadata service of EC2.
export AWS_EC2_METADATA_DISABLED = true
# The slowest packages start first, so that no CPU is idle while the last one runs.
LONGEST = ./cmd/steward ./membership/pki/act ./membership/act ./internal/host/setup
test: setup tools build ## everything that can be tested on this machine, with the race detector
	@rm -f bin/test-*.log
	+$(MAKE) --no-print-directory -j2 test-race test-full test-kube && $(MAKE) --no-print-directory test-load || \
	  { integration/failures bin/test-*.log; false; }
	@echo; echo "slowest packages:"; cat bin/test-*.log | awk '$$1 == "ok" && $$3 != "(cached)" {print $$3 "\t" $$2}' | sort -rn | head -15
# The tests pass damaged files to bbolt, which trusts its pages: without checkptr that is an error to catch, not the end
# of the process. -trimpath: packages that one clone compiled are reused by the next. -count=1: Go's cache does not know
# which etcd a result is of. -p: the tests wait for servers a fifth of the time.
test-race:
	@mkdir -p bin
	go test -p $$(($$(nproc) + 1)) -count=1 -race -trimpath -vet=all -gcflags=go.etcd.io/bbolt/...=-d=checkptr=0 \
	  -timeout 80m $(LONGEST) $$(go list ./... | grep -v -e $(LOAD) -e $(DRILLS)) | tee bin/test-race.log
# The longest tests in full, without the race detector, which would multiply their time. They use the CPU while the
# others wait. The flips start no server, so their results can be cached.
FULL = -trimpath -timeout 60m -run '^(TestEveryFlipIsFound|TestFlips|TestBuffersReused|TestExact|TestSeeds)$$'
test-full:
	@mkdir -p bin
	nice -n 5 go test $(FULL) ./backup ./backup/repo/envelope | tee bin/test-full.log
	nice -n 5 go test -count=1 $(FULL) ./backup/rebuild ./integration/sim | tee -a bin/test-full.log
# Machines under 200 writes a second would starve the other tests. They run programs that have no race detector.
LOAD = integration/tlsway
test-load:
	@mkdir -p bin
	CGO_ENABLED=0 go test -count=1 -trimpath -timeout 30m ./$(LOAD) | tee bin/test-load.log
# The drills on control planes run the built programs too. They mostly wait, so they follow test-full beside test-race.
DRILLS = integration/kubedrill
test-kube:
	@mkdir -p bin
	CGO_ENABLED=0 go test -count=1 -trimpath -timeout 40m ./$(DRILLS) | tee bin/test-kube.log
SOAK ?= 8
soak: setup tools build bin/tools/seaweedfs bin/tools/previous ## SeaweedFS as a store, then SOAK rounds of the random histories and storms, longer and each with a new seed, which a failure prints
	STEWARD_SOAK=5m go test -race -count 1 -timeout 1h -run '^TestRealKubelet' ./cmd/steward
	STEWARD_SOAK=5m go test -race -count 1 -run '^TestSeaweedFS' ./backup/store ./backup
	STEWARD_SOAK=5m go test -race -count 1 -run '^TestMachinesKitReplace$$' ./cmd/steward
	STEWARD_SOAK=5m go test -count 1 -timeout 2h -run '^TestQuorumKilled' ./restore/survivor
	STEWARD_SOAK=5m go test -count 1 -timeout 1h -run '^TestMachines(Survivor|Drills|Layouts|TwoVersions)$$' ./cmd/steward
	STEWARD_SOAK=5m go test -count 1 -run '^TestVerdictsOfEtcd$$' ./membership/pki/check/collect
	STEWARD_SOAK=5m go test -count 1 -timeout 1h -run '^Test(MachinesExpired|KilledAtEveryPoint)$$' ./cmd/steward ./membership/pki/certfile
	STEWARD_SOAK=5m go test -count 1 -run '^Test(Drill|Rehearse)$$' ./internal/drill ./restore/kube/rehearse
	STEWARD_SOAK=5m go test -count 1 -run '^TestInstalledDrill$$' ./integration/machines
	STEWARD_SOAK=5m go test -count 1 -run '^TestKilled$$' ./backup/standby
	STEWARD_SOAK=5m go test -count 1 -run '^TestTLSAPIServer$$' ./membership/health/doctor
	STEWARD_SOAK=5m go test -count 1 -timeout 1h -run '^TestMachinesCopy$$' ./cmd/steward
	STEWARD_SOAK=5m go test -count 1 -timeout 1h -run '^TestSetupKilled$$' ./cmd/steward
	STEWARD_SOAK=5m go test -count 1 -timeout 2h -run '^TestAbsences$$' ./backup/changes/record
	STEWARD_SOAK=5m go test -count 1 -timeout 1h -run '^TestOutlineOf' ./backup/dbfile
	STEWARD_SOAK=5m go test -count 1 ./integration/guest
	STEWARD_SOAK=5m go test -count 1 -timeout 1h -v ./integration/powercut
	STEWARD_SOAK=5m go test -count 1 -timeout 3h ./integration/sim
	STEWARD_SOAK=5m go test -count 1 -timeout 2h ./membership/pki/act
	STEWARD_SOAK=5m go test -count 1 -timeout 2h -run '^Test(Rebuilt|PodsInContainers)$$' ./integration/release
	STEWARD_SOAK=5m go test -count 1 -timeout 1h -run '^TestWay' ./integration/upgradeway ./membership/upgrade/act
	STEWARD_SOAK=5m go test -count 1 -timeout 2h -run '^Test(Way.+|Relaunch)$$' ./integration/tlsway ./internal/host/setup
	STEWARD_SOAK=5m go test -count 1 -timeout 3h -v -run '^TestMeasure$$' ./membership/quiet
	STEWARD_SOAK=5m go test -count 1 -timeout 1h -run '^TestIssue(InGuest|ForPods)$$' ./cmd/steward
	STEWARD_SOAK=5m go test -count 1 -timeout 3h -run '^TestRestore(Killed|KilledEmpty|InGuest)$$' ./cmd/steward
	STEWARD_SOAK=5m go test -count 1 -timeout 4h -v -run '^Test(Killed.+|RolledBack|MemberCrashes|CrashInRestart)$$' ./integration/tlsway
	STEWARD_SOAK=5m STEWARD_KUBERNETES=1.36 go test -count 1 -timeout 2h -v ./$(DRILLS)
	STEWARD_SOAK=5m STEWARD_KUBERNETES=1.34 go test -count 1 -timeout 2h -v ./$(DRILLS)
	$(MAKE) --no-print-directory fuzz mutants
	for i in $$(seq $(SOAK)); do STEWARD_REVISIONS=100000 STEWARD_SOAK=5m go test -race -count 1 -timeout 2h \
	  -run 'TestExact|TestAnyCover|TestStorm|TestRandom' ./backup/rebuild ./backup/changes/... ./cmd/stewardd || exit; done
fuzz: ## every fuzz target for 10,000,000 executions, which takes hours (docs/FUZZING.md)
	go run ./integration/fuzz
mutants: ## whether the tests of the pure packages kill 200 random mutants (docs/FUZZING.md)
	go run ./integration/mutation
lint: bin/tools/golangci-lint ## golangci-lint, which also checks the import rules
	bin/tools/golangci-lint run ./...
lint-rules: ## write the import rules of internal/conventions into .golangci.yml
	STEWARD_UPDATE=1 go test -count=1 -run '^TestLintRules$$' ./internal/conventions
fmt: bin/tools/golangci-lint
	bin/tools/golangci-lint fmt ./...
PRODUCT = $(shell git ls-files 'cmd/*.go' 'backup/*.go' 'restore/*.go' 'membership/*.go' 'internal/*.go' | grep -v _test.go)
count: ## the size of the product: packages, files, lines, and lines that are neither blank nor comments
	@echo "$(words $(sort $(dir $(PRODUCT)))) packages, $(words $(PRODUCT)) files, $$(cat $(PRODUCT) | wc -l) lines," \
	  "$$(cat $(PRODUCT) | grep -cvE '^\s*(//|$$)') of code"
demo: setup tools build ## a cluster is backed up to S3, lost, and brought back, in two minutes
	go run ./integration/demo
bench: setup tools build ## the figures, as ratios of two things run in turn, into docs/BENCHMARKS.md
	go run ./integration/bench -o docs/BENCHMARKS.md -plot docs/scale.svg

bin/steward bin/stewardd:
	$(MAKE) build
# PROGRAMS can be for another architecture, so bin/steward prints the man page and the completions.
install: bin/steward bin/stewardd ## install what `make build` built below PREFIX and /etc, without Go (DESTDIR is honoured)
	install -Dm755 -t $(DESTDIR)$(PREFIX)/bin $(PROGRAMS)/steward $(PROGRAMS)/stewardd
	install -Dm644 -t $(DESTDIR)$(UNITDIR) $(UNITS)
	install -Dm644 systemd/steward.sysusers $(DESTDIR)/usr/lib/sysusers.d/steward.conf
	install -Dm644 systemd/steward.tmpfiles $(DESTDIR)/usr/lib/tmpfiles.d/steward.conf
	install -Dm644 -t $(DOCDIR) systemd/steward.yaml.example systemd/10-kubespray.conf docs/*.md docs/*.svg LICENSE
	install -Dm644 -t $(DOCDIR)/rbac docs/rbac/*.yaml
	install -Dm644 -t $(DOCDIR)/monitoring docs/monitoring/*
	install -Dm644 -t $(DESTDIR)$(PREFIX)/share/man/man8 systemd/package/stewardd.8
	sed -i 's|/usr/local/bin|$(PREFIX)/bin|' $(addprefix $(DESTDIR)$(UNITDIR)/,$(notdir $(UNITS)))
	sed -i 's|/usr/local/share/doc/|$(PREFIX)/share/doc/|' $(DOCDIR)/*.md $(DOCDIR)/monitoring/alerts.yaml \
	  $(DESTDIR)$(PREFIX)/share/man/man8/stewardd.8
	bin/steward man | $(PUT) $(DESTDIR)$(PREFIX)/share/man/man8/steward.8
	bin/steward completion bash | $(PUT) $(DESTDIR)$(PREFIX)/share/bash-completion/completions/steward
	bin/steward completion zsh | $(PUT) $(DESTDIR)$(ZSHDIR)/_steward
	bin/steward completion fish | $(PUT) $(DESTDIR)$(PREFIX)/share/fish/vendor_completions.d/steward.fish
	[ -n "$(DESTDIR)" ] || { systemd-sysusers && systemd-tmpfiles --create && systemctl daemon-reload; }
UNITS  = $(wildcard systemd/*.service systemd/*.path systemd/*.timer)
DOCDIR = $(DESTDIR)$(PREFIX)/share/doc/etcd-steward
PUT    = install -Dm644 /dev/stdin

SOURCE_DATE_EPOCH ?= $(shell git log -1 --format=%ct 2>/dev/null || date +%s)
PACK    = VERSION=$(VERSION) SOURCE_DATE_EPOCH=$(SOURCE_DATE_EPOCH) systemd/package/pack
ARCHS   = amd64 arm64
RELEASE = bin/release
tarball: build ## bin/etcd-steward.tar.gz, for machines without Go (docs/INSTALL.md)
	rm -rf bin/tarball
	LEVEL=6 $(PACK) $$(go env GOARCH) bin bin/tarball tar
	mv bin/tarball/*.tar.gz bin/etcd-steward.tar.gz && rmdir bin/tarball
release: build bin/tools/nfpm ## deb, rpm, tarball and SBOM for amd64 and arm64 in bin/release, reproducibly (docs/PACKAGES.md)
	rm -f $(RELEASE)/etcd-steward[-_]* $(RELEASE)/SHA256SUMS
	for arch in $(ARCHS); do \
	  GOOS=linux GOARCH=$$arch GOAMD64=v1 GOARM64=v8.0 $(MAKE) --no-print-directory build PROGRAMS=bin/linux-$$arch && \
	  $(PACK) $$arch bin/linux-$$arch $(RELEASE) tar deb rpm sbom || exit; done
	cd $(RELEASE) && sha256sum etcd-steward[-_]* | LC_ALL=C sort -k2 >SHA256SUMS
ENGINE ?= podman
IMAGE  ?= localhost/etcd-steward:latest
CAS    ?= $(firstword $(wildcard /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt))
image: build ## the container IMAGE, built by ENGINE: podman or buildah (docs/PACKAGES.md)
	install -Dm755 -t bin/image bin/steward bin/stewardd
	install -m644 $(CAS) bin/image/ca-certificates.crt
	$(ENGINE) build -f systemd/container/Containerfile -t $(IMAGE) bin/image
clean:
	rm -rf bin
