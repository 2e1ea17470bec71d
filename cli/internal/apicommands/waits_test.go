package apicommands

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// threeBrokers returns an idle cluster in which b2 and b3 have the given state.
func threeBrokers(state string) apitypes.Cluster {
	return viewOf(0,
		apitypes.Broker{Name: "b2", Number: 2, State: state, Running: true, MayStop: true},
		apitypes.Broker{Name: "b3", Number: 3, State: state, Running: true, MayStop: true})
}

func TestStatusExplainsBlockedChanges(t *testing.T) {
	for want, change := range map[string]func(*apitypes.Cluster){
		"group 2 and later moves wait until b3 has its replica (b3 SILENT); to stop waiting: mirrormq drain b3": func(v *apitypes.Cluster) {
			v.Groups[0].Rebalance = &apitypes.Rebalance{To: []string{"b2", "b3"}}
			v.Groups[0].Mirrors = []apitypes.Mirror{{Name: "b2", Heard: true}, {Name: "b3"}}
		},
		"group 2 has no majority, and can't move: start b2, b3": func(v *apitypes.Cluster) {
			v.RebalancesLeft, v.Groups[0].Leader, v.Brokers[1].Running, v.Brokers[2].Running = 1, "", false, false
		},
		"b3 can't join while it is down: start it, or mirrormq remove b3": func(v *apitypes.Cluster) {
			v.Brokers[2].State, v.Brokers[2].Running = "joining", false
		},
		"the change may need b2, which is down: start it": func(v *apitypes.Cluster) {
			v.Brokers[2].State, v.Brokers[2].Leaves, v.Brokers[1].Running = "draining", true, false
		},
		"the change may need b3, which is down: start it": func(v *apitypes.Cluster) {
			v.Replicas, v.Groups[0].Members, v.Brokers[2].Running = 3, []string{"b1", "b2"}, false
		},
	} {
		v := threeBrokers("active")
		change(&v)
		var out strings.Builder
		if err := printCluster(&out, &v, nil, time.Now(), 0); err != nil || !strings.Contains(out.String(), "Waiting      "+want) {
			t.Errorf("want output that contains %q, got error %v and output: %s", want, err, out.String())
		}
	}
}

func TestASwitchWithALostBrokerAdvisesOnlyWhatWorks(t *testing.T) {
	v := threeBrokers("draining")
	v.Switching = []string{"b1", "b2", "b3"}
	v.Brokers = append(v.Brokers, apitypes.Broker{Name: "s1", Number: 4, State: "active"})
	if got := waits(&v); len(got) != 1 || !strings.HasSuffix(got[0], "mirrormq remove s1") {
		t.Errorf("while each group has a leader, the advice is %q, want only the removal", got)
	}
	v.Groups[0].Members, v.Groups[0].Leader = []string{"s1"}, ""
	if got := waits(&v); len(got) != 1 || !strings.HasSuffix(got[0], "mirrormq recover") {
		t.Errorf("once a group depends on s1, the advice is %q, want only a recovery", got)
	}
	v.Brokers[3].State, v.Brokers[3].Leaves = "draining", true
	if _, err := leftToRemove(&v, "s1"); err == nil || !strings.Contains(err.Error(), "mirrormq recover") {
		t.Errorf("a removal that can't end gives %v, want an error that names the recovery", err)
	}
}

func TestASecondDrainWaitsAndSaysWhy(t *testing.T) {
	t.Parallel()
	f := &changingCluster{views: []apitypes.Cluster{threeBrokers("draining")}}
	b2, b3 := &f.views[0].Brokers[1], &f.views[0].Brokers[2]
	b2.MayStop, b3.MayStop = false, false
	p := clitest.Start(t, "drain", "b2", "--api", f.serve(t))
	p.Stderr.WaitFor(t, "b2 can't be stopped while b3 is drained, since no majority would be left: when b3 is up, mirrormq drain b3 --undo")
	f.mu.Lock()
	b3.State, b2.MayStop = "active", true
	f.mu.Unlock()
	p.Stderr.WaitFor(t, "b2 may be stopped")
}

func TestTheNextBrokerIsAskedIfOneIsSilentOrPartitioned(t *testing.T) {
	t.Parallel()
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("the silent broker got %s %s, want no request that it could execute later", r.Method, r.URL)
			return
		}
		<-r.Context().Done()
	}))
	defer silent.Close()
	alone := threeBrokers("active")
	alone.Groups[0].Kind, alone.Groups[0].Leader, alone.Brokers[1].Running, alone.Brokers[2].Running = "topology", "", false, false
	partitioned := (&changingCluster{views: []apitypes.Cluster{alone}, code: http.StatusServiceUnavailable}).serve(t)
	well := (&changingCluster{views: []apitypes.Cluster{viewOf(0)}}).serve(t)
	clitest.Run(t, "", "remove", "b3", "--api", silent.URL+","+partitioned+","+well).Want(t, exit.OK, "b3 is no longer a member")
	clitest.Run(t, "", "replace", "b3", "--api", silent.URL+","+well).Want(t, exit.OK, "b3 is a member again")
	clitest.Run(t, "", "remove", "b3", "--api", partitioned+","+partitioned).Want(t, exit.Timeout, "can't reach a majority")
}

func TestASwitchNamesAStandbyThatWasLostBeforeItJoined(t *testing.T) {
	v := threeBrokers("active")
	v.Switching, v.Standbys = []string{"b1", "b2", "b3", "s1"}, []apitypes.Standby{{Name: "s1"}}
	if got := waits(&v); len(got) != 1 || !strings.HasSuffix(got[0], "mirrormq remove s1") {
		t.Errorf("the advice is %q, want only the removal", got)
	}
}

func TestASwitchFailsIfTheFormerSiteStaysActive(t *testing.T) {
	v := threeBrokers("active")
	v.Standbys = []apitypes.Standby{{Name: "s1", Running: true, Lag: new(0.1)}}
	_, err := leftToSwitch(&v, formerSite(&v))
	if want := "the switch is called off: the active site is still b1, b2, b3"; err == nil || err.Error() != want {
		t.Errorf("got the error %v, want %q", err, want)
	}
	if left, err := leftToSwitch(&v, []string{"s1"}); left != "" || err != nil {
		t.Errorf("a switch from s1 has %q left, and the error %v, want it done", left, err)
	}
}
