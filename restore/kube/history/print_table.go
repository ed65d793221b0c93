package history

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	storagev1 "k8s.io/api/storage/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime"

	"etcd-steward/internal/term"
	"etcd-steward/restore/kube"
)

// chunkRows is how many rows are held in memory and aligned with each other.
const chunkRows = 5000

// tablePrinter prints one table for each type.
type tablePrinter struct {
	PrintOptions
	out      io.Writer
	width    int // of the terminal; 0 if out is none
	problems *Problems
	reader   *kube.Reader
	query    kube.Query

	current kube.Type
	columns columns
	chunk   *term.Table
	rows    int // of the current type
}

func (p *tablePrinter) printObject(o *kube.Object) error {
	if !o.Is(p.current.Group, p.current.Resource) {
		if err := p.beginType(o); err != nil {
			return err
		}
	}
	if p.chunk == nil {
		p.chunk = term.NewTable(slices.Concat([]string{"namespace", "name"}, p.columns.titles,
			[]string{"age", "+>revision", "+>size", "problem", "labels"})...)
	}
	p.chunk.Row(append(p.rowOf(o), p.labelsOf(o))...)
	if p.rows++; p.rows%chunkRows == 0 {
		return p.finish()
	}
	return nil
}

func (p *tablePrinter) beginType(o *kube.Object) error {
	err := p.finish()
	if err == nil && p.rows > 0 && !p.NoHeaders {
		_, err = io.WriteString(p.out, "\n")
	}
	p.current, p.columns, p.rows = p.reader.TypeOf(o.Ref), columnsByType()[o.Type()], 0
	return err
}

func (p *tablePrinter) finish() error {
	if p.chunk == nil {
		return nil
	}
	page := term.Page{Wide: p.Format == "wide"}
	if !p.NoHeaders { // a table that is split needs its titles
		page.Width = p.width
	}
	page.Table(p.chunk)
	text := page.String()
	p.chunk = nil
	if p.NoHeaders || p.rows > chunkRows && p.width == 0 {
		_, text, _ = strings.Cut(text, "\n") // scripts expect the titles once
	}
	_, err := io.WriteString(p.out, text)
	return err
}

func (p *tablePrinter) rowOf(o *kube.Object) []any {
	namespace, name, age, problem := "", o.Name, "-", ""
	if p.query.Namespace == "" {
		namespace = o.Namespace
	}
	if len(p.query.Types) != 1 {
		name = kindAndName(p.current, o)
	}
	cells, created, err := p.readCells(o)
	if err != nil {
		p.problems.addError(o, err)
		problem = kube.ErrMalformed.Error()
		if provider, key := o.Encryption(); errors.Is(err, kube.ErrEncrypted) {
			problem = "needs " + provider + ":" + key
		}
	}
	if !created.IsZero() {
		age = term.Age(max(0, p.Now.Sub(created.Time)))
	}
	row := []any{shorten(namespace), shorten(name)}
	for i, title := range p.columns.titles {
		cell := ""
		if cells != nil && (title[0] != '+' || p.Format == "wide") {
			cell = shorten(fmt.Sprint(cells[i]))
		}
		row = append(row, cmp.Or(cell, "-"))
	}
	if p.Format != "wide" {
		return append(row, age, "", "", problem)
	}
	return append(row, age, o.Revision, term.Bytes(int64(o.Size)), problem)
}

func (p *tablePrinter) labelsOf(o *kube.Object) string {
	if !p.Labels {
		return ""
	}
	meta, err := o.Meta()
	if err != nil {
		return "-"
	}
	return fmt.Sprintf("%.4000s", labels.FormatLabels(meta.Labels))
}

// readCells decodes only the metadata of a type that has no columns of its own.
func (p *tablePrinter) readCells(o *kube.Object) (cells []any, created metav1.Time, _ error) {
	if p.columns.cells != nil {
		value, err := o.Typed()
		if meta, ok := value.(metav1.Object); ok {
			return p.columns.cells(value), meta.GetCreationTimestamp(), nil
		}
		if !errors.Is(err, kube.ErrUnknownType) {
			return nil, created, err
		}
	}
	meta, err := o.Meta()
	if err != nil {
		return nil, created, err
	}
	return nil, meta.CreationTimestamp, nil
}

// columns are those of a type between NAME and AGE.
type columns struct {
	titles []string // with the marks of term.NewTable
	// cells returns nil for an object that is stored in another version.
	cells func(runtime.Object) []any
}

func columnsOf[T runtime.Object](titles string, cells func(T) []any) columns {
	return columns{strings.Fields(titles), func(o runtime.Object) []any {
		if typed, ok := o.(T); ok {
			return cells(typed)
		}
		return nil
	}}
}

var columnsByType = sync.OnceValue(func() map[string]columns {
	all := coreColumns()
	maps.Copy(all, groupColumns())
	return all
})

func coreColumns() map[string]columns {
	return map[string]columns{
		"pods":     columnsOf("ready status >restarts +ip +node", podCells),
		"nodes":    columnsOf("status version +internal-ip", nodeCells),
		"services": columnsOf("type cluster-ip ports +selector", serviceCells),
		"configmaps": columnsOf(">data", func(c *corev1.ConfigMap) []any {
			return []any{len(c.Data) + len(c.BinaryData)}
		}),
		"secrets": columnsOf("type >data", func(s *corev1.Secret) []any {
			return []any{s.Type, len(s.Data)}
		}),
		"namespaces": columnsOf("status", func(n *corev1.Namespace) []any { return []any{n.Status.Phase} }),
		"events": columnsOf("type reason +object +message", func(e *corev1.Event) []any {
			about := strings.ToLower(e.InvolvedObject.Kind) + "/" + e.InvolvedObject.Name
			return []any{e.Type, e.Reason, about, e.Message}
		}),
		"replicationcontrollers": columnsOf("ready +images", func(r *corev1.ReplicationController) []any {
			return []any{ratio(r.Status.ReadyReplicas, r.Spec.Replicas), images(orZero(r.Spec.Template))}
		}),
		"persistentvolumeclaims": columnsOf("status >request class +volume",
			func(c *corev1.PersistentVolumeClaim) []any {
				return []any{
					statusOf(c, string(c.Status.Phase)), c.Spec.Resources.Requests.Storage(),
					orZero(c.Spec.StorageClassName), c.Spec.VolumeName,
				}
			}),
		"persistentvolumes": columnsOf("status >capacity claim +reclaim +class",
			func(v *corev1.PersistentVolume) []any {
				claim := orZero(v.Spec.ClaimRef)
				return []any{
					statusOf(v, string(v.Status.Phase)), v.Spec.Capacity.Storage(),
					strings.Trim(claim.Namespace+"/"+claim.Name, "/"), v.Spec.PersistentVolumeReclaimPolicy,
					v.Spec.StorageClassName,
				}
			}),
	}
}

func groupColumns() map[string]columns {
	const rollout = "ready >up-to-date >available +images"
	return map[string]columns{
		"deployments.apps": columnsOf(rollout, func(d *appsv1.Deployment) []any {
			return []any{
				ratio(d.Status.ReadyReplicas, d.Spec.Replicas), d.Status.UpdatedReplicas,
				d.Status.AvailableReplicas, images(d.Spec.Template),
			}
		}),
		"daemonsets.apps": columnsOf(rollout, func(d *appsv1.DaemonSet) []any {
			return []any{
				ratio(d.Status.NumberReady, &d.Status.DesiredNumberScheduled),
				d.Status.UpdatedNumberScheduled, d.Status.NumberAvailable, images(d.Spec.Template),
			}
		}),
		"statefulsets.apps": columnsOf("ready +images", func(s *appsv1.StatefulSet) []any {
			return []any{ratio(s.Status.ReadyReplicas, s.Spec.Replicas), images(s.Spec.Template)}
		}),
		"replicasets.apps": columnsOf("ready +images", func(r *appsv1.ReplicaSet) []any {
			return []any{ratio(r.Status.ReadyReplicas, r.Spec.Replicas), images(r.Spec.Template)}
		}),
		"jobs.batch": columnsOf("status completions +images", jobCells),
		"cronjobs.batch": columnsOf("schedule suspend >active +images", func(c *batchv1.CronJob) []any {
			return []any{
				c.Spec.Schedule, orZero(c.Spec.Suspend), len(c.Status.Active),
				images(c.Spec.JobTemplate.Spec.Template),
			}
		}),
		"ingresses.networking.k8s.io": columnsOf("class hosts", func(i *networkingv1.Ingress) []any {
			hosts := joined(i.Spec.Rules,
				func(r networkingv1.IngressRule) string { return cmp.Or(r.Host, "*") })
			return []any{orZero(i.Spec.IngressClassName), hosts}
		}),
		"leases.coordination.k8s.io": columnsOf("+holder", func(l *coordinationv1.Lease) []any {
			return []any{orZero(l.Spec.HolderIdentity)}
		}),
		"rolebindings.rbac.authorization.k8s.io": columnsOf("+role", func(b *rbacv1.RoleBinding) []any {
			return []any{b.RoleRef.Kind + "/" + b.RoleRef.Name}
		}),
		"clusterrolebindings.rbac.authorization.k8s.io": columnsOf("+role",
			func(b *rbacv1.ClusterRoleBinding) []any { return []any{b.RoleRef.Name} }),
		"storageclasses.storage.k8s.io": columnsOf("provisioner reclaim",
			func(c *storagev1.StorageClass) []any { return []any{c.Provisioner, orZero(c.ReclaimPolicy)} }),
	}
}

func podCells(p *corev1.Pod) []any {
	ready, total, restarts := 0, len(p.Spec.Containers), int32(0)
	var sidecars []string
	for _, c := range p.Spec.InitContainers {
		if orZero(c.RestartPolicy) == corev1.ContainerRestartPolicyAlways {
			sidecars = append(sidecars, c.Name)
		}
	}
	status := p.Status.Reason
	for i, c := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
		initial := i < len(p.Status.InitContainerStatuses)
		if restarts += c.RestartCount; c.Ready && (!initial || slices.Contains(sidecars, c.Name)) {
			ready++
		}
		switch reason := cmp.Or(orZero(c.State.Waiting).Reason, orZero(c.State.Terminated).Reason); {
		case reason == "" || reason == "Completed" && (initial || p.Status.Phase != corev1.PodSucceeded):
		case initial:
			status = cmp.Or(status, "Init:"+reason)
		default:
			status = cmp.Or(status, reason)
		}
	}
	return []any{
		fmt.Sprintf("%d/%d", ready, total+len(sidecars)), statusOf(p, cmp.Or(status, string(p.Status.Phase))),
		restarts, p.Status.PodIP, p.Spec.NodeName,
	}
}

func nodeCells(n *corev1.Node) []any {
	status, ip := "NotReady", ""
	for _, c := range n.Status.Conditions {
		if c.Type == corev1.NodeReady && c.Status == corev1.ConditionTrue {
			status = "Ready"
		}
	}
	if n.Spec.Unschedulable {
		status += ",SchedulingDisabled"
	}
	for _, a := range n.Status.Addresses {
		if a.Type == corev1.NodeInternalIP {
			ip = cmp.Or(ip, a.Address)
		}
	}
	return []any{status, n.Status.NodeInfo.KubeletVersion, ip}
}

func serviceCells(s *corev1.Service) []any {
	ports := joined(s.Spec.Ports, func(p corev1.ServicePort) string {
		if p.NodePort != 0 {
			return fmt.Sprintf("%d:%d/%s", p.Port, p.NodePort, p.Protocol)
		}
		return fmt.Sprintf("%d/%s", p.Port, p.Protocol)
	})
	return []any{s.Spec.Type, s.Spec.ClusterIP, ports, labels.Set(s.Spec.Selector)}
}

func jobCells(j *batchv1.Job) []any {
	status := "Running"
	for _, c := range j.Status.Conditions {
		if c.Status == corev1.ConditionTrue { // the controller appends the final one last
			status = string(c.Type)
		}
	}
	return []any{statusOf(j, status), ratio(j.Status.Succeeded, j.Spec.Completions), images(j.Spec.Template)}
}

func statusOf(o metav1.Object, status string) string {
	if o.GetDeletionTimestamp() != nil {
		return "Terminating"
	}
	return status
}

func ratio(have int32, want *int32) string {
	if want == nil {
		return fmt.Sprintf("%d/1", have)
	}
	return fmt.Sprintf("%d/%d", have, *want)
}

func images(t corev1.PodTemplateSpec) string {
	return joined(t.Spec.Containers, func(c corev1.Container) string { return c.Image })
}

func joined[T any](list []T, text func(T) string) string {
	texts := make([]string, len(list))
	for i := range list {
		texts[i] = text(list[i])
	}
	return strings.Join(texts, ",")
}

func orZero[T any](p *T) (value T) {
	if p != nil {
		value = *p
	}
	return value
}
