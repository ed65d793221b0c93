// Package helm reads the records of Helm 3.2 and later, and the marks that it leaves on objects.
//
// Helm keeps a record of each version of a release, in a Secret or a ConfigMap, and annotates the objects of
// the chart. `helm uninstall` first marks the newest record, then deletes the objects, and last the records.
// With --keep-history, it marks the record a second time instead.
package helm

import (
	"slices"
	"strconv"
	"strings"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"etcd-steward/restore/kube"
)

// Domain is a part of the name of every annotation that this package reads.
const Domain = "helm.sh/"

// A Status is that of a record.
type Status string

// The statuses that matter to an undo.
const (
	Deployed     Status = "deployed"
	Superseded   Status = "superseded"
	Uninstalling Status = "uninstalling"
	Uninstalled  Status = "uninstalled"

	PendingRollback Status = "pending-rollback"
)

// IsRemoval reports whether `helm uninstall` has set the status.
func (s Status) IsRemoval() bool { return s == Uninstalling || s == Uninstalled }

// IsPending reports whether an installation, upgrade or rollback has begun and not ended.
func (s Status) IsPending() bool { return strings.HasPrefix(string(s), "pending-") }

// RecordPrefix begins the name of each of Helm's records.
const RecordPrefix = "sh.helm.release.v1."

// IsRecord reports whether an object has the type and name of a record.
func IsRecord(r kube.Ref) bool {
	_, version := ParseRecord(r)
	return version > 0
}

// ParseRecord returns the release and the version in the name of a record; zero for any other object. It
// needs no content, which may be encrypted.
func ParseRecord(r kube.Ref) (_ kube.Release, version int) {
	rest, named := strings.CutPrefix(r.Name, RecordPrefix)
	i := strings.LastIndex(rest, ".v")
	if !named || i < 1 || !r.Is("", "secrets") && !r.Is("", "configmaps") {
		return kube.Release{}, 0
	}
	version, err := strconv.Atoi(rest[i+len(".v"):])
	if err != nil || version < 1 {
		return kube.Release{}, 0
	}
	return kube.Release{Namespace: r.Namespace, Name: rest[:i]}, version
}

// StatusOf returns the status of a record; "" for any other object.
func StatusOf(r kube.Ref, o metav1.Object) Status {
	if !IsRecord(r) {
		return ""
	}
	return Status(o.GetLabels()["status"])
}

// ModifiedAt returns when Helm last changed a record; zero if it never has.
func ModifiedAt(record metav1.Object) time.Time {
	seconds, err := strconv.ParseInt(record.GetLabels()["modifiedAt"], 10, 64)
	if err != nil {
		return time.Time{}
	}
	return time.Unix(seconds, 0)
}

// ReleaseOf returns the release of a record, or of an object of a chart; zero for any other object. A
// ReplicaSet has the release of its Deployment, whose annotations it inherits.
func ReleaseOf(r kube.Ref, o metav1.Object) kube.Release {
	if release, version := ParseRecord(r); version > 0 {
		return release
	}
	marks := o.GetAnnotations()
	return kube.Release{Namespace: marks["meta.helm.sh/release-namespace"], Name: marks["meta.helm.sh/release-name"]}
}

// RecordSelector returns the label selector for all records of a release.
func RecordSelector(r kube.Release) string { return "owner=helm,name=" + r.Name }

// IsTemporary reports whether an object is a hook that Helm deletes once it has run.
func IsTemporary(o metav1.Object) bool {
	policies := strings.Split(o.GetAnnotations()["helm.sh/hook-delete-policy"], ",")
	return slices.ContainsFunc(policies, func(p string) bool { return strings.TrimSpace(p) == "hook-succeeded" })
}
