# etcd-steward. `make demo` shows it work; `make test` proves it. `make help` lists the rest.
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo unknown)
COMMIT  ?= $(shell git rev-parse --short=12 HEAD 2>/dev/null || echo unknown)
LDFLAGS  = -s -w -X etcd-steward/internal/version.Version=$(VERSION) -X etcd-steward/internal/version.Commit=$(COMMIT)
# Inlining in the generated AWS clients costs 1.5 MB, and they wait for the network anyway.
GCFLAGS  = github.com/aws/aws-sdk-go-v2/service/...=-l
GOBUILD  = CGO_ENABLED=0 go build -trimpath -buildvcs=false
PREFIX  ?= /usr/local
T        = integration/tools
SHELL    = /bin/bash -o pipefail
TOOLS    = $(addprefix bin/tools/,etcd-3.5 etcd-3.6 etcd-3.7 etcdctl etcdutl versitygw minio age age-keygen kwok kubernetes-1.34) $(KUBERNETES)
KUBERNETES = $(addprefix bin/tools/,kube-apiserver kube-controller-manager kube-scheduler kubectl kubelet)
KUBE     = k8s.io/component-base/version.git

.PHONY: help build check tools setup test test-race test-full test-load test-kube soak demo bench lint lint-rules fmt count install tarball clean
help: ## list the targets
	@grep -E '^[a-z]+:.*##' $(MAKEFILE_LIST) | sed 's/:.*##/\t/' | expand -t 10

build: ## bin/steward and bin/stewardd
	$(GOBUILD) -gcflags '$(GCFLAGS)' -ldflags '$(LDFLAGS)' -o bin/ ./cmd/steward ./cmd/stewardd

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
# The slowest packages start first, so that no CPU is idle while the last one runs.
LONGEST = ./cmd/steward ./membership/pki/act ./membership/act ./internal/host/setup
test: setup tools build ## everything that can be tested on this machine, with the race detector
	+$(MAKE) --no-print-directory -j2 test-race test-full test-kube
	+$(MAKE) --no-print-directory test-load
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
FULL = -trimpath -timeout 40m -run '^(TestEveryFlipIsFound|TestFlips|TestExact)$$'
test-full:
	@mkdir -p bin
	nice -n 5 go test $(FULL) ./backup ./backup/repo/envelope | tee bin/test-full.log
	nice -n 5 go test -count=1 $(FULL) ./backup/rebuild | tee -a bin/test-full.log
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
	STEWARD_SOAK=5m go test -count 1 -run '^TestTLSAPIServer$$' ./membership/health/doctor
	STEWARD_SOAK=5m go test -count 1 -timeout 1h -run '^TestMachinesCopy$$' ./cmd/steward
	STEWARD_SOAK=5m go test -count 1 ./integration/guest
	STEWARD_SOAK=5m go test -count 1 -timeout 2h -run '^Test(Way.+|Relaunch)$$' ./integration/tlsway ./internal/host/setup
	STEWARD_SOAK=5m go test -count 1 -timeout 3h -v -run '^TestMeasure$$' ./membership/quiet
	STEWARD_SOAK=5m go test -count 1 -timeout 1h -run '^TestIssue(InGuest|ForPods)$$' ./cmd/steward
	STEWARD_SOAK=5m go test -count 1 -timeout 3h -run '^TestRestore(Killed|KilledEmpty|InGuest)$$' ./cmd/steward
	STEWARD_SOAK=5m go test -count 1 -timeout 4h -v -run '^Test(Killed.+|RolledBack|MemberCrashes|CrashInRestart)$$' ./integration/tlsway
	STEWARD_SOAK=5m STEWARD_KUBERNETES=1.36 go test -count 1 -timeout 2h -v ./$(DRILLS)
	STEWARD_SOAK=5m STEWARD_KUBERNETES=1.34 go test -count 1 -timeout 2h -v ./$(DRILLS)
	for i in $$(seq $(SOAK)); do STEWARD_REVISIONS=100000 STEWARD_SOAK=5m go test -race -count 1 -timeout 2h \
	  -run 'TestExact|TestAnyCover|TestStorm|TestRandom' ./backup/rebuild ./backup/changes/... ./cmd/stewardd || exit; done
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
	go run ./integration/bench -o docs/BENCHMARKS.md

bin/steward bin/stewardd:
	$(MAKE) build
install: bin/steward bin/stewardd ## install what `make build` built below PREFIX and /etc (DESTDIR is honoured)
	install -Dm755 -t $(DESTDIR)$(PREFIX)/bin bin/steward bin/stewardd
	install -Dm644 -t $(DESTDIR)/etc/systemd/system systemd/stewardd.service systemd/stewardd-credentials.path systemd/stewardd-credentials.service \
	  systemd/steward-kit.service systemd/steward-kit.timer systemd/steward-renew.service systemd/steward-renew.timer
	sed -i 's|/usr/local/bin|$(PREFIX)/bin|' $(DESTDIR)/etc/systemd/system/stewardd.service $(DESTDIR)/etc/systemd/system/steward-kit.service \
	  $(DESTDIR)/etc/systemd/system/steward-renew.service
	install -Dm644 systemd/steward.sysusers $(DESTDIR)/usr/lib/sysusers.d/steward.conf
	install -Dm644 systemd/steward.tmpfiles $(DESTDIR)/usr/lib/tmpfiles.d/steward.conf
	install -Dm644 -t $(DESTDIR)$(PREFIX)/share/doc/etcd-steward systemd/steward.yaml.example systemd/10-kubespray.conf docs/*.md LICENSE
	install -Dm644 -t $(DESTDIR)$(PREFIX)/share/doc/etcd-steward/rbac docs/rbac/*.yaml
	install -Dm644 -t $(DESTDIR)$(PREFIX)/share/doc/etcd-steward/monitoring docs/monitoring/*
	sed -i 's|/usr/local/share/doc/|$(PREFIX)/share/doc/|' $(DESTDIR)$(PREFIX)/share/doc/etcd-steward/monitoring/alerts.yaml
	install -d $(addprefix $(DESTDIR)$(PREFIX)/share/,man/man8 bash-completion/completions zsh/site-functions fish/vendor_completions.d)
	bin/steward man > $(DESTDIR)$(PREFIX)/share/man/man8/steward.8
	bin/steward completion bash > $(DESTDIR)$(PREFIX)/share/bash-completion/completions/steward
	bin/steward completion zsh > $(DESTDIR)$(PREFIX)/share/zsh/site-functions/_steward
	bin/steward completion fish > $(DESTDIR)$(PREFIX)/share/fish/vendor_completions.d/steward.fish
	[ -n "$(DESTDIR)" ] || { systemd-sysusers && systemd-tmpfiles --create && systemctl daemon-reload; }
# Files only: extracting directories would change the owner and mode of those that exist.
tarball: build ## bin/etcd-steward.tar.gz, for machines without Go (docs/INSTALL.md)
	rm -rf bin/tarball
	$(MAKE) --no-print-directory install DESTDIR=$(CURDIR)/bin/tarball
	cd bin/tarball && find . -type f -print0 | tar --null -T - --owner=0 --group=0 -czf ../etcd-steward.tar.gz
	rm -rf bin/tarball
clean:
	rm -rf bin
