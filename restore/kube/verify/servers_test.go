package verify

import (
	"errors"
	"strings"
	"testing"
	"time"

	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
)

func TestChooseAddresses(t *testing.T) {
	for name, c := range map[string]struct {
		listed, named string
		want          string
	}{
		"endpoints unknown":     {"", "", "a b c"},
		"one has not come back": {"a b", "", "a b c"},
		"masters replaced":      {"x y z", "", "x y z"},
		"named":                 {"a x", "a y", "a x y"},
	} {
		k := &ServerChecker{
			former:  []string{"a", "b", "c"},
			options: ServerOptions{Addresses: strings.Fields(c.named)},
		}
		if got, _ := k.chooseAddresses(strings.Fields(c.listed)); strings.Join(got, " ") != c.want {
			t.Errorf("%s: %v, want %s", name, got, c.want)
		}
	}
}

func TestDeadEndpointHasNoVerdictBefore30Seconds(t *testing.T) {
	dead := &server{findings: []converge.Finding{{State: converge.Waiting}}}
	c := &ServerChecker{options: ServerOptions{Client: &api.Client{}}, servers: map[string]*server{"a": dead}}
	for _, step := range []struct {
		second int64
		want   converge.State
	}{
		{0, converge.Waiting},
		{29, converge.Waiting},
		{30, converge.Failed},
		{31, converge.OK},
		{32, converge.Waiting},
	} {
		dead.Answers = step.want == converge.OK
		all := []converge.Finding{c.judgeEndpoints([]string{"a"}, nil, nil)}
		if c.expireGrace(all, time.Unix(step.second, 0)); all[0].State != step.want {
			t.Errorf("after %ds: %+v", step.second, all[0])
		}
	}
}

func TestLeases(t *testing.T) {
	now := time.Now()
	moving, stopped := identity{moved: now}, identity{moved: now.Add(-time.Minute)}
	for name, c := range map[string]struct {
		leases leaseWatch
		ready  int
		err    error
		want   converge.State
	}{
		"never moved":      {leaseWatch{"a": {}}, 1, nil, converge.Waiting},
		"moved long ago":   {leaseWatch{"a": moving, "b": stopped}, 2, nil, converge.Waiting},
		"replaced master":  {leaseWatch{"a": moving, "b": {}}, 1, nil, converge.OK},
		"shared host name": {leaseWatch{"a": moving}, 2, nil, converge.OK},
		"unreadable":       {leaseWatch{"a": moving}, 1, errors.New("timeout"), converge.Waiting},
	} {
		if f := c.leases.judgeLeases(&api.Client{}, c.ready, c.err, now); f.State != c.want {
			t.Errorf("%s: %+v", name, f)
		}
	}
}

func FuzzStartTime(f *testing.F) {
	for _, value := range []string{"1.7e+09", "NaN", "-1", "1e300", ""} {
		f.Add("# TYPE process_start_time_seconds gauge\nprocess_start_time_seconds " + value + "\n")
	}
	f.Fuzz(func(t *testing.T, page string) {
		if _, err := startTime(page).MarshalJSON(); err != nil {
			t.Error(err)
		}
	})
}
