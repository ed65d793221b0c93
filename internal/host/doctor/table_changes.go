package doctor

// changes has membership changes that etcd refuses.
var changes = []Signature{
	{ // server/etcdserver/server.go, --strict-reconfig-check
		ID: "unhealthy-cluster", Severity: Serious, Any: or("etcdserver: unhealthy cluster"),
		Over:  []string{`"added member"`}, // k0s and kubeadm repeat a join until it works
		Means: "etcd refused to change its members",
		Cause: "a voter is down, or has been connected for less than 5 seconds",
		Next: steps(
			"{steward member list}",
			"wait 5 seconds and try again; if a member is dead, replace it before adding another one: "+
				"{steward member replace NAME}",
		),
	},
	{ // server/etcdserver/server.go
		ID: "not-enough-started", Severity: Serious,
		Any:   or("re-configuration failed due to not enough started members"),
		Means: "etcd refused to change its members", Cause: "added members were never started",
		Next: steps(
			"{steward member list}",
			"start them, or remove those that never started: {steward member remove ID}",
		),
	},
	{ // server/etcdserver/api/membership/errors.go
		ID: "too-many-learners", Severity: Warning, Any: or("too many learner members in cluster"),
		Means: "there already is a learner, and etcd allows one", Cause: "an addition that was not finished",
		Next: steps("{steward member list}", "{steward member promote NAME}, or {steward member remove ID}"),
	},
	{ // server/etcdserver/server.go
		ID: "learner-behind", Severity: Warning,
		Any:   or("can only promote a learner member which is in sync"),
		Means: "the learner has not caught up with the leader",
		Cause: "it was added a moment ago, or it makes no progress",
		Next: steps(
			"{steward member list}  # its lag should shrink",
			"{steward member promote NAME}  # waits until it has caught up",
		),
	},
	{ // api/v3rpc/rpctypes/error.go
		ID: "peer-url-taken", Severity: Warning, Any: or("etcdserver: Peer URLs already exists",
			"etcdserver: member ID already exist"),
		Means: "the cluster already has a member with this peer URL",
		Cause: "an unfinished addition, or the old member at this address was not removed",
		Next:  steps("{steward member list}", "{steward member replace NAME}"),
	},
}
