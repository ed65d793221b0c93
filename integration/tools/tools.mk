# The programs of other projects that the tests run, in bin/tools. Each directory here pins the source of some.
T = integration/tools
MAIN_TOOLS   = $(addprefix bin/tools/,etcd-3.6 versitygw)
TOOLS        = $(MAIN_TOOLS) $(addprefix bin/tools/,etcd-3.5 etcd-3.7 etcdctl etcdutl age age-keygen age-plugin-tagtest)
SYSTEM_TOOLS = $(addprefix bin/tools/,etcd-3.5.7 minio nfpm kwok helm) $(call kubernetes,$(STEWARD_KUBERNETES))

source     = $(T)/$(1)/go.mod $(T)/$(1)/go.sum
kubernetes = $(addprefix bin/tools/kubernetes-$(1)/,kube-apiserver kube-controller-manager kube-scheduler kubectl kubelet kubeadm)
COMPILE    = @echo "tools: building $(@F)" && cd $(<D) && $(GOBUILD) -o "$(CURDIR)/$@" -ldflags '-s -w $(STAMP)'

bin/tools/etcd-%: $(call source,etcd-%)
	$(COMPILE) go.etcd.io/etcd/server/v3
bin/tools/etcdctl bin/tools/etcdutl: $(call source,etcd-3.7)
	$(COMPILE) go.etcd.io/etcd/$(@F)/v3
bin/tools/versitygw: $(call source,versitygw)
	$(COMPILE) github.com/versity/versitygw/cmd/versitygw
bin/tools/age bin/tools/age-keygen: $(call source,age)
	$(COMPILE) filippo.io/age/cmd/$(@F)
bin/tools/age-plugin-tagtest: $(call source,age)
	$(COMPILE) filippo.io/age/tag/internal/$(@F)
bin/tools/nfpm: $(call source,nfpm)
	$(COMPILE) github.com/goreleaser/nfpm/v2/cmd/nfpm
bin/tools/kwok: $(call source,kubernetes)
	$(COMPILE) sigs.k8s.io/kwok/cmd/kwok
# The linter checks no code of a later Go than the one that has compiled it.
bin/tools/golangci-lint: $(call source,golangci-lint)
	$(COMPILE) github.com/golangci/golangci-lint/v2/cmd/golangci-lint
# conda-forge's MinIO is too old: it ignores If-Match for a missing object.
bin/tools/minio: $(call source,minio)
	$(COMPILE) github.com/minio/minio
bin/tools/seaweedfs: $(call source,seaweedfs)
	$(COMPILE) github.com/seaweedfs/seaweedfs/weed
bin/tools/promtool: $(call source,promtool) # without the SDKs of all clouds
	$(COMPILE) -tags remove_all_sd github.com/prometheus/prometheus/cmd/promtool
bin/tools/kubernetes-1.36/%: STAMP = $(addprefix -X k8s.io/component-base/version.git,Version=v1.36.3 Major=1 Minor=36)
bin/tools/kubernetes-1.36/%: $(call source,kubernetes)
	$(COMPILE) k8s.io/kubernetes/cmd/$*

# Compiling these takes many minutes, so conda-forge's builds are used where micromamba is installed.
ifneq ($(shell command -v micromamba),)
export STEWARD_KUBERNETES ?= 1.34
bin/tools/kubernetes-1.34/kube-%:
	@$(T)/conda kubernetes-server=1.34.3 $@
bin/tools/kubernetes-1.34/kubectl:
	@$(T)/conda kubernetes-client=1.34.3 $@
bin/tools/kubernetes-1.34/kubelet bin/tools/kubernetes-1.34/kubeadm:
	@$(T)/conda kubernetes-node=1.34.3 $@
bin/tools/helm:
	@$(T)/conda kubernetes-helm=4.2.0 $@
bin/tools/garage:
	@$(T)/conda garage=2.2.0 $@
bin/tools/coredns:
	@$(T)/conda coredns=1.8.4 $@
else
bin/tools/garage:
	@echo "tools: Garage comes from conda-forge; install micromamba, or put the program at $@" >&2 && false
bin/tools/coredns:
	GOBIN="$(CURDIR)/$(@D)" go install github.com/coredns/coredns@v1.12.1
bin/tools/helm:
	GOBIN="$(CURDIR)/$(@D)" go install helm.sh/helm/v4/cmd/helm@v4.2.0
export STEWARD_KUBERNETES ?= 1.36
endif

# The release that must be able to share a plan with this version. It needs the repository's history.
PREVIOUS = 6fd4f2e9
bin/tools/previous: $(T)/tools.mk
	rm -rf $@ $@.src && mkdir -p $@.src && git archive $(PREVIOUS) | tar -x -C $@.src
	$(MAKE) -C $@.src build VERSION=previous COMMIT=$(PREVIOUS) && mv $@.src/bin $@ && rm -rf $@.src
