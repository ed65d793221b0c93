package local

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/cmd/internal/operation/reconcile"
	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/recovery/examiner"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
	"etcd-steward/internal/wait"
	"etcd-steward/restore/kube/api"
)

// worksWithin bounds each check of a control plane whose API server is ready.
const worksWithin = 3 * time.Minute

// A change has touched Kubernetes' addresses or data.
type change struct {
	began time.Time
	// isRestore reports that the store has a record of it.
	isRestore bool
}

// lookAtPrograms changes nothing.
func (j *job) lookAtPrograms(ctx context.Context) []diagnosis.ProgramResult {
	m := j.Base.Machine()
	since := diagnosis.EtcdStarted(m)
	if j.IsRepaired {
		since = time.Now()
	}
	return diagnosis.CheckControlPlane(ctx, m, since, j.Base.Note)
}

// checkControlPlane returns a sentence for the last screen. The leases need neither a store nor a secret.
func (j *job) checkControlPlane(ctx context.Context, c change) (string, error) {
	client, err := api.Connect(api.Options{Master: true})
	if err != nil {
		return fmt.Sprintf("Kubernetes was NOT CHECKED: %v.", err), nil
	}
	err = j.verifyControlPlane(ctx, client, c)
	if err == nil || fail.ExitCode(err) == fail.Wanting || ctx.Err() != nil {
		return "Kubernetes' control plane works at its new address.", err
	}
	return fmt.Sprintf("The API server is ready, and the controller manager and the scheduler reach it. "+
		"The rest was NOT CHECKED, since kube verify could not run: %v.", err), j.awaitLeaders(ctx, client, c.began)
}

// verifyControlPlane compares with the restore point, or else with the backup that `member update` has taken.
func (j *job) verifyControlPlane(ctx context.Context, client *api.Client, c change) error {
	s, err := j.Session()
	if err != nil {
		return err
	}
	s.TypedIdentities, err = j.secrets.decrypting()
	if err != nil {
		return err
	}
	s.Stdin = nil // the person has been asked for the secrets
	request := reconcile.Request{Wait: worksWithin, Client: client, ControlPlaneOnly: true}
	if c.isRestore {
		return reconcile.Verify(ctx, s, request)
	}
	stored := examiner.Store(ctx, s.Silent(), examiner.FirstOnly)
	switch {
	case stored.Err != nil:
		return stored.Err
	case stored.Point == nil:
		return errors.New("no store has a backup")
	}
	request.At = point.Point{ID: stored.Point.Snapshot.ID}
	request.Restored = c.began
	if u, err := url.Parse(client.Server()); err == nil { // the backup may still list the old address
		request.APIServers = []string{u.Host}
	}
	return reconcile.Verify(ctx, s, request)
}

func (j *job) awaitLeaders(ctx context.Context, client *api.Client, since time.Time) error {
	m := j.Base.Machine()
	return wait.Retry{
		Every: time.Second, Limit: worksWithin,
		Report: func(why error) { j.Base.Note("waiting: %v", why) },
		GiveUp: func(why error) error {
			return fail.Hint(why, hint.F("check its log (journalctl, or /var/log/pods), then: {steward recover}"))
		},
	}.Do(ctx, func() (bool, error) {
		silent, err := silentLeases(ctx, client, "kube-system", since)
		for _, w := range slices.Concat(m.Part("kube-controller-manager"), m.Part("kube-scheduler")) {
			if slices.Contains(silent, w.Program) && w.Value("leader-elect") != "false" {
				return false, fmt.Errorf("%s has not renewed its lease at the new address", w.Program)
			}
		}
		return false, err
	})
}

// silentLeases returns the names of the leases that have not been renewed since some time.
func silentLeases(ctx context.Context, client *api.Client, namespace string, since time.Time,
) (names []string, err error) {
	var leases struct {
		Items []struct {
			Metadata struct{ Name string }
			Spec     struct{ RenewTime time.Time }
		}
	}
	ctx, cancel := context.WithTimeout(ctx, session.SurveyTimeout)
	defer cancel()
	text, err := client.Raw(ctx, "/apis/coordination.k8s.io/v1/namespaces/"+namespace+"/leases")
	if err == nil {
		err = json.Unmarshal(text, &leases)
	}
	for _, lease := range leases.Items {
		if lease.Spec.RenewTime.Before(since) {
			names = append(names, term.Clean(lease.Metadata.Name))
		}
	}
	return names, err
}

// printTasks adds what the ConfigMaps and the workers need to a checklist.
func (a *newAddress) printTasks(ctx context.Context, page *term.Page) {
	client, err := api.Connect(api.Options{Master: true})
	if err != nil {
		page.Line("[ ] Give the workers and ConfigMaps the new address: docs/restore/new-machines.md")
		return
	}
	restores.PrintMoveTasks(ctx, page, client, a.siteMap())
	silent, _ := silentLeases(ctx, client, "kube-node-lease", a.Began) // each worker has a task already
	if len(silent) > 0 {
		page.Line("[ ] These nodes have not reached the new address, even if they show Ready: %s",
			strings.Join(silent, ", "))
	}
}
