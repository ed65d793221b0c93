package doctor

// kubeadmFailed begins the last error of every kubeadm command that has phases.
const kubeadmFailed = "error execution phase "

// kubeadm has what kubeadm init, join, upgrade and reset report about etcd.
var kubeadm = []Signature{
	{ // kubeadm: phase check-etcd of join, and upgrade
		ID: "kubeadm-unhealthy", Severity: Serious,
		Any:   or("etcd cluster is not healthy", "failed to dial endpoint…with maintenance client"),
		Means: "a member does not answer, and kubeadm requires all of them",
		Cause: "a master is down, or was reinstalled or deleted while its member stayed in the cluster",
		Next: steps(
			"{steward health}  # on a working master: which member does not answer",
			"if it is permanently lost: {steward member remove NAME}, then run kubeadm again",
		),
	},
	{ // kubeadm: its etcd client, and the preflight check of an external etcd
		ID: "kubeadm-endpoints", Severity: Serious,
		Any: or("error syncing endpoints with etcd", "could not retrieve the list of etcd endpoints",
			"[ERROR …ExternalEtcdVersion"),
		Means: "kubeadm cannot find or reach etcd",
		Cause: "etcd is down, its pods or kubeadm's configuration name old addresses, or TLS fails",
		Next:  steps("{steward health}  # on a working master", checkTLS),
	},
	{ // kubeadm: the etcd phases of join and upgrade
		ID: "kubeadm-member", Severity: Serious,
		Any: or("timeout waiting for etcd cluster to be available", "error creating local etcd static pod",
			"fatal error when trying to upgrade the etcd", "Failed to upgrade etcd"),
		Means: "kubeadm could not add or restart this master's member",
		Cause: "the cluster refused the member, its pod does not start, or its peer URL is unreachable",
		Next: steps(
			"{steward doctor}  # on this master: etcd's own log",
			"{steward member list}  # on another master: whether an unstarted member was left",
		),
	},
	{ // kubeadm: preflight checks
		ID: "kubeadm-leftover", Severity: Serious,
		Any:   or("DirAvailable-…etcd…is not empty", "[ERROR …-2379]", "[ERROR …-2380]", "[ERROR …etcd.yaml"),
		Means: "kubeadm has found an etcd or its data on this machine",
		Cause: "the machine is or was a master, or its data directory was restored",
		Next: steps(
			"{steward config show}  # which etcd is set up here",
			"keep a copy of the data directory before kubeadm reset, which deletes it",
		),
	},
	{ // kubeadm: phase remove-etcd-member of reset
		ID: "kubeadm-not-removed", Severity: Serious, Any: or("ailed to remove etcd member"),
		Means: "kubeadm reset has left this master's member in the cluster",
		Cause: "etcd was unreachable, or refused the removal",
		Next:  steps("{steward member list}  # on another master", "{steward member remove NAME}"),
	},
}
