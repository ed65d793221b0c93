package history

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/query"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/integration/kubetest"
	"etcd-steward/restore/kube"
)

func ownedBy(apiVersion, kind, uid string) string {
	return fmt.Sprintf("ownerReferences: [{apiVersion: %s, kind: %s, name: x, uid: %s, controller: true}]",
		apiVersion, kind, uid)
}

func releasedWith(policy string) string {
	return "spec: {persistentVolumeReclaimPolicy: " + policy + ", claimRef: {namespace: shop, name: pvc}}\n" +
		"status: {phase: Released}"
}

const record = "sh.helm.release.v1.app.v"

// cast has the objects of all histories by their names, which are also their UIDs.
var cast = map[string]struct{ apiVersion, kind, meta, rest string }{
	"shop":       {"v1", "Namespace", "", ""},
	"cm":         {"v1", "ConfigMap", "labels: {app: a}", ""},
	"web":        {"apps/v1", "Deployment", "", ""},
	"rs":         {"apps/v1", "ReplicaSet", ownedBy("apps/v1", "Deployment", "web"), ""},
	"pod":        {"v1", "Pod", ownedBy("apps/v1", "ReplicaSet", "rs"), ""},
	"conf":       {"v1", "ConfigMap", ownedBy("apps/v1", "Deployment", "web"), ""},
	"cat":        {"a.io/v1", "Cat", "", ""},
	"key":        {"v1", "Secret", ownedBy("a.io/v1", "Cat", "cat"), ""},
	"kitten":     {"a.io/v1", "Cat", ownedBy("a.io/v1", "Cat", "cat"), ""},
	"hen":        {"v1", "ConfigMap", ownedBy("v1", "ConfigMap", "egg"), ""},
	"egg":        {"v1", "ConfigMap", ownedBy("v1", "ConfigMap", "hen"), ""},
	"helm":       {"v1", "Secret", "labels: {owner: helm, status: superseded}", ""},
	record + "1": {"v1", "Secret", "labels: {owner: helm, name: app, status: superseded}", ""},
	record + "2": {"v1", "Secret", "labels: {owner: helm, name: app, status: deployed}", ""},
	record + "3": {"v1", "Secret", "labels: {owner: helm, name: app, status: deployed}", ""},
	record + "4": {"v1", "Secret", "labels: {owner: helm, name: app, status: deployed}", ""},
	"part":       {"v1", "Secret", ownedBy("v1", "ConfigMap", "chart"), ""},
	"chart":      {"v1", "ConfigMap", "annotations: {meta.helm.sh/release-name: app, meta.helm.sh/release-namespace: shop}", ""},
	"orphan":     {"discovery.k8s.io/v1", "EndpointSlice", "labels: {endpointslice.kubernetes.io/managed-by: endpointslice-controller.k8s.io}", ""},
	"hook":       {"v1", "ConfigMap", "annotations: {helm.sh/hook-delete-policy: hook-succeeded}", ""},
	"canary":     {"v1", "ReplicationController", "labels: {steward-canary: run}", ""},
	"event":      {"v1", "Event", "", ""},
	"done":       {"batch/v1", "Job", "", `status: {conditions: [{type: Complete, status: "True"}]}`},
	"job":        {"batch/v1", "Job", "", ""},
	"pvc":        {"v1", "PersistentVolumeClaim", "", ""},
	"pv":         {"v1", "PersistentVolume", "", "spec: {persistentVolumeReclaimPolicy: Delete, claimRef: {uid: pvc}}"},
	"released":   {"v1", "PersistentVolume", "", releasedWith("Delete")},
	"retained":   {"v1", "PersistentVolume", "", releasedWith("Retain")},
	"cats.a.io": {
		"apiextensions.k8s.io/v1", "CustomResourceDefinition", "",
		"spec: {group: a.io, names: {plural: cats, kind: Cat, shortNames: [ct]}}",
	},
}

// stored returns the key of "NAME" or "-NAME", and of "~NAME" with a deletionTimestamp. "NAME=TEXT" is a
// record with that status, or any other object with that content. "R" stands for the prefix of records.
func stored(word string) revision.KeyValue {
	name, text, _ := strings.Cut(strings.Replace(strings.TrimLeft(word, "-~"), "R", record, 1), "=")
	c := cast[name]
	if text != "" && strings.HasPrefix(name, record) {
		c.meta = "labels: {owner: helm, name: app, status: " + text + "}"
	} else if text != "" {
		c.rest = "data: {v: " + text + "}"
	}
	if word[0] == '~' {
		c.meta = `deletionTimestamp: "2020-01-01T00:00:00Z", ` + c.meta
	}
	if !slices.Contains([]string{"shop", "pv", "released", "retained", "cats.a.io"}, name) {
		c.meta = "namespace: shop, " + c.meta
	}
	u := kubetest.Parse(fmt.Sprintf("apiVersion: %s\nkind: %s\nmetadata: {name: %s, uid: %[3]s, %s}\n%s",
		c.apiVersion, c.kind, name, c.meta, c.rest))[0]
	return revision.KeyValue{Key: []byte(kubetest.Key(u)), Value: kubetest.Value(u)}
}

// play reads parts "OBJECTS : CHANGES" that are separated by "|". The first has its objects at revision 10,
// the second at 20. "restore" begins a timeline, ">" the window, and commas join the changes of a revision.
// Each revision takes a second, and "..." is a pause.
func play(t *testing.T, history string, of Selection) DeletionList {
	first, whole := NewTracker(of), NewTracker(of)
	recreated := playOn(t, first, history).Recreated
	whole.Compare(recreated)
	second, _ := first.Reread(recreated)
	playOn(t, second, history)
	got := first.List()
	if got, want := compared(got), compared(playOn(t, whole, history)); got != want {
		t.Errorf("%s: a second reading of some keys gives %s, and one of all %s", history, got, want)
	}
	return got
}

// compared describes the parts of a list that depend on contents.
func compared(l DeletionList) (text string) {
	for _, d := range l.Deletions {
		text += fmt.Sprintln(d.Object, d.State, d.Lost, d.Replaced, d.Edited)
	}
	return text
}

func playOn(t *testing.T, tracker *Tracker, history string) DeletionList {
	timeline, now, created := object.Timeline{}, time.Unix(1e9, 0), map[string]int64{}
	for i, text := range strings.Split(history, "|") {
		text, restored := strings.CutPrefix(text, " restore")
		if restored {
			timeline.Cut++
		}
		objects, words, _ := strings.Cut(text, ":")
		p := Part{Reader: kube.NewReader(kube.Options{}), Timeline: timeline}
		p.Last = object.Revision(10 + 10*i)
		p.Base = p.Last
		var changes []query.Change
		for word := range strings.FieldsSeq(objects) {
			created[string(stored(word).Key)] = 0
		}
		for step := range strings.FieldsSeq(words) {
			if step == ">" {
				p.First = p.Last + 1
				continue
			}
			if now = now.Add(time.Second); step == "..." {
				now = now.Add(burstPause)
				continue
			}
			p.Last++
			for word := range strings.SplitSeq(step, ",") {
				c := query.Change{Revision: p.Last, Deleted: word[0] == '-', KeyValue: stored(word)}
				key := string(c.KeyValue.Key)
				if _, exists := created[key]; !exists {
					created[key] = int64(p.Last)
				}
				c.KeyValue.CreateRevision, c.Time.By = created[key], now
				c.KeyValue.ModRevision = int64(p.Last)
				if changes = append(changes, c); c.Deleted {
					delete(created, key)
				}
			}
		}
		p.Keys = func(yield func(revision.KeyValue, error) bool) {
			for word := range strings.FieldsSeq(objects) {
				yield(stored(word), nil)
			}
		}
		p.Changes = func(yield func(query.Change, error) bool) {
			for _, c := range changes {
				yield(c, nil)
				clear(c.KeyValue.Value)
			}
		}
		if err := tracker.Read(p); err != nil {
			t.Fatal(err)
		}
	}
	return tracker.List()
}

func rows(l DeletionList) string {
	var all []string
	for _, d := range l.Deletions {
		all = append(all, fmt.Sprintf("%s@%d+%d %s", cmp.Or(d.Release.Name, d.Object.Name), d.Before, d.With, d.State))
	}
	return strings.Join(all, ", ")
}

func TestCauses(t *testing.T) {
	for history, want := range map[string]string{
		"orphan : -orphan":                      "",
		": cm cm -cm":                           "cm@12+0 gone",
		"cm : canary -canary -cm":               "cm@12+0 gone",
		"cm=a : -cm cm=b":                       "cm@10+0 replaced",
		"cm=a : -cm cm=b -cm cm=a":              "cm@12+0 back, cm@10+0 back",
		"cm=a : -cm cm=b cm=a":                  "cm@10+0 back",
		"cm=a : -cm cm=a cm=b":                  "cm@10+0 back",
		"shop cm=a : ~shop -cm -shop shop cm=b": "shop@10+1 replaced",
		"R1 R2 chart : R2=uninstalling hook -hook -chart -R1 -R2": "app@10+2 gone",
		"R2 chart cm : R2=uninstalling -cm R2=uninstalled -chart": "chart@13+0 gone, cm@11+0 gone, app@10+0 gone",
		"R2 chart : R2=uninstalling -chart":                       "app@10+1 terminating",
		"R2 chart : R2=uninstalling -chart -R2 R2":                "app@10+1 partial",
		"R2 chart : R2=uninstalling -chart -R2 R1 chart":          "app@10+1 replaced",
		"R1 R2 chart : | :":                                        "app@10+2 gone",
		"cm : -cm cm -cm cm":                                       "cm@12+0 back, cm@10+0 back",
		"web rs pod conf : -web -rs ~pod -pod -conf":               "web@10+3 gone",
		"web rs pod : ~web ~rs ~pod -pod -rs -web":                 "web@10+2 gone",
		"web rs pod conf : -conf,-pod,-rs,-web":                    "web@10+3 gone",
		"web rs pod helm event done : -pod -rs -helm -event -done": "",
		"web conf job : -conf -job":                                "job@11+0 gone, conf@10+0 gone",
		"cat key kitten : -kitten -key":                            "key@11+0 gone",
		"cat key kitten : ~cat ~cat -cat -key -kitten":             "cat@10+2 gone",
		"cats.a.io cat key : ~cats.a.io -cat -cats.a.io -key":      "cats.a.io@10+2 gone",
		"shop cm pvc pv : -cm ~shop -pvc -shop -pv":                "shop@11+2 gone, cm@10+0 gone",
		"shop cm : ~shop -cm":                                      "shop@10+1 terminating",
		"shop : ~shop -shop shop cm -cm":                           "cm@14+0 gone, shop@10+0 back",
		"shop cm : ~shop -cm -shop shop":                           "shop@10+1 partial",
		"shop cm pod : ~shop -cm -pod -shop shop cm":               "shop@10+2 back",
		"shop pv : ~shop > -pv -shop":                              "pv@11+0 gone, shop@10+0 gone",
		"hen egg : -hen,-egg":                                      "egg@10+1 gone",
		"shop cm job : -job ~shop > -cm -shop":                     "shop@11+1 gone",
		"~shop cm : -cm -shop":                                     "shop@0+1 gone",
		"~shop cm : cm":                                            "",
		"shop cm web rs : cm | shop cm :":                          "web@11+1 gone",
		"cm web : -cm | restore :":                                 "cm@10+0 gone",
		"cm : -cm | restore cm :":                                  "cm@10+0 back",
		"web conf : -web -conf | restore web conf : -conf":         "conf@20+0 gone, web@10+1 back",
		"shop cm : ~shop -cm -shop | restore ~shop cm : -cm -shop": "shop@10+1 gone",
	} {
		if got := rows(play(t, history, Selection{})); got != want {
			t.Errorf("%s\n got %s\nwant %s", history, got, want)
		}
	}
}

func TestReleasedVolume(t *testing.T) {
	for history, want := range map[string]bool{
		"pvc : -pvc released":                  true,
		"shop pvc : ~shop -pvc -shop released": true,
		"pvc : -pvc retained":                  false,
		"pvc : -pvc released -released":        false,
		"cm : released -cm":                    false,
	} {
		got := strings.Join(play(t, history, Selection{}).Warnings, "\n")
		if strings.Contains(got, "DELETES THE DATA of volume released") != want || !want && got != "" {
			t.Errorf("%s: %q", history, got)
		}
	}
}

func TestBursts(t *testing.T) {
	for history, want := range map[string]string{
		"cm web job : -cm -web ... -job":              "job..13, web cm..12",
		"cm job pod : -cm ... -pod -job":              "job..13, cm..11",
		"chart cm : R2=pending-upgrade -chart R2 -cm": "cm..14, chart",
		"cm web rs : -web -rs -cm":                    "cm web..13",
		"cm web rs : -web ... -rs -cm":                "cm..13, web..11",
		"cm job : -cm cm -cm -job":                    "job cm..14, cm..11",
		"cm job web : -web | restore cm job : -cm":    "cm..21, web..11",
	} {
		var got string
		all := play(t, history, Selection{}).Deletions
		for i, d := range all {
			if got += d.Object.Name + " "; d.Burst == nil {
				got = strings.TrimSpace(got) + ", "
			} else if i == len(all)-1 || all[i+1].Burst != d.Burst {
				got = fmt.Sprintf("%s..%d, ", strings.TrimSpace(got), d.Burst.Last)
			}
		}
		if got != want+", " {
			t.Errorf("%s\n got %s\nwant %s", history, got, want)
		}
	}
}

// TestEditedInBurst wants the revision of an edit that the restore point of a burst lacks.
func TestEditedInBurst(t *testing.T) {
	for history, want := range map[string]object.Revision{
		"shop job cm=a : -job cm=b ~shop -cm -shop": 12,
		"shop job cm=a : -job cm=b ~shop":           12,
		"job cm=a : -job cm=b cm=b -cm":             12,
		"job cm=a : -job cm=a -cm":                  0,
		"job cm=a : cm=b -job -cm":                  0,
		"job : -job cm=a -cm":                       0,
	} {
		if got := play(t, history, Selection{}).Deletions[0].Edited; got != want {
			t.Errorf("%s: edited at %d, want %d", history, got, want)
		}
	}
}

func TestSelections(t *testing.T) {
	const history = "cm pod pv : cats.a.io cat -cm -pod -pv ~cats.a.io -cat -cats.a.io"
	labeled, _ := kube.ParseSelector("app=a")
	for want, of := range map[string]Selection{
		"cats.a.io@15+1 gone, cm@12+0 gone": {Query: kube.Query{Namespace: "shop"}},
		"":                                  {Query: kube.Query{Namespace: "other"}},
		"cm@12+0 gone":                      {Query: kube.Query{Selector: labeled}},
		"pv@14+0 gone, pod@13+0 gone":       {Query: kube.Query{Namespace: "shop"}, Types: "po,pv"},
		"cats.a.io@15+1 gone":               {Query: kube.Query{Name: "cat"}, Types: "ct"},
	} {
		if got := rows(play(t, history, of)); got != want {
			t.Errorf("%+v\n got %s\nwant %s", of, got, want)
		}
	}
	if got := fmt.Sprint(play(t, history, Selection{}).Routine); got != "map[pods:1]" {
		t.Errorf("routine deletions: %s", got)
	}
}

// TestBeyondBudget wants the same facts of a custom resource that is not kept whole.
func TestBeyondBudget(t *testing.T) {
	r, tracker, v := kube.NewReader(kube.Options{}), &Tracker{wholeBytes: maxWhole}, &version{}
	o, _ := r.Object(stored("~kitten"))
	terminating := tracker.keepValue(v, o)
	if _, meta := v.read(r, o.Key); !terminating || v.whole || meta.UID != "kitten" || !isRoutine(o.Ref, meta) {
		t.Errorf("terminating %v, whole %v, metadata %v", terminating, v.whole, meta)
	}
}
