package apicommands

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// changingCluster fakes the API of a broker whose cluster changes. After a change is requested,
// each poll returns the next view of the cluster. The last view repeats.
type changingCluster struct {
	mu     sync.Mutex
	views  []apitypes.Cluster
	orders []string // the change requests, with their bodies
	code   int      // status code of the response to a change request
	reason string
}

func (f *changingCluster) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r.Method == http.MethodPost {
		body, _ := io.ReadAll(r.Body)
		f.orders = append(f.orders, strings.TrimPrefix(r.URL.Path, "/api/cluster/")+" "+string(body))
		if f.code != 0 {
			w.WriteHeader(f.code)
		}
		_ = json.NewEncoder(w).Encode(map[string]string{"error": "refused", "reason": f.reason})
		return
	}
	if len(f.orders) > 0 && len(f.views) > 1 {
		f.views = f.views[1:]
	}
	_ = json.NewEncoder(w).Encode(f.views[0])
}

func (f *changingCluster) serve(t *testing.T) (url string) {
	s := httptest.NewServer(f)
	t.Cleanup(s.Close)
	return s.URL
}

// viewOf returns a cluster of b1 and the given brokers. moves is the number of pending
// moves. If that number is positive, a group's replica is moving from b4 to b1.
func viewOf(moves int, brokers ...apitypes.Broker) apitypes.Cluster {
	v := apitypes.Cluster{Name: "b1", RebalancesLeft: moves, Brokers: append([]apitypes.Broker{{Name: "b1", Number: 1, State: "active", Running: true, Replicas: 3, ReplicasAhead: 3}}, brokers...)}
	g := apitypes.ClusterGroup{Kind: "queues", Members: []string{"b1", "b2", "b3"}}
	g.ID, g.Leader = 2, "b1"
	if moves > 0 {
		g.Rebalance = &apitypes.Rebalance{From: []string{"b4"}, To: []string{"b1"}}
	}
	v.Groups = []apitypes.ClusterGroup{g}
	return v
}

func TestCommandsWaitForClusterChanges(t *testing.T) {
	t.Parallel()
	b4 := func(state string, change ...func(*apitypes.Broker)) apitypes.Broker {
		b := apitypes.Broker{Name: "b4", Number: 4, State: state, Running: true}
		for _, f := range change {
			f(&b)
		}
		return b
	}
	leaves := func(b *apitypes.Broker) { b.Leaves = true }
	busy := func(b *apitypes.Broker) { b.Leads, b.Replicas = 1, 2 }
	mayStop := func(b *apitypes.Broker) { b.MayStop = true }
	keeps := func(b *apitypes.Broker) { b.Replicas, b.ReplicasAhead, b.MayStop = 3, 3, true }
	four := viewOf(0)
	four.Groups[0].Members = []string{"b1", "b2", "b3", "b4"}
	placed := viewOf(0)
	placed.Groups[0].Members = []string{"b3", "b1", "b2"}
	replicas := func(moves, n int) apitypes.Cluster {
		v := viewOf(moves)
		v.Replicas = n
		return v
	}
	spreading := apitypes.Cluster{Name: "b1", Spreading: true, QueuesToSpread: 3}
	pair := viewOf(0, b4("draining"))
	pair.Groups[0].Members = []string{"b1", "b4"}
	for _, c := range []struct {
		line   string
		views  []apitypes.Cluster
		code   int
		says   string
		orders string
	}{
		{"drain b4", []apitypes.Cluster{viewOf(0, b4("active", busy)), viewOf(2, b4("draining", busy)), viewOf(0, b4("draining")), viewOf(0, b4("draining", mayStop))}, exit.OK, "b4 may be stopped: it leads nothing, and has no replica", `drain {"broker":"b4"}`},
		{"drain b4", []apitypes.Cluster{viewOf(0, b4("draining", keeps))}, exit.OK, "It keeps its replicas of 3 queue groups", `drain {"broker":"b4"}`},
		{"drain b4 --timeout 2s", []apitypes.Cluster{viewOf(2, b4("draining", busy))}, exit.Timeout, "the brokers continue: b4 leads 1 group and has 2 queue groups to give away; group 2 moves from b4 to b1, 2 moves left", `drain {"broker":"b4"}`},
		{"drain b4", []apitypes.Cluster{viewOf(0), viewOf(2, b4("active", busy)), viewOf(2, b4("draining", busy)), viewOf(2, b4("active", busy))}, exit.Refused, "b4 is active again", `drain {"broker":"b4"}`},
		{"drain b4", []apitypes.Cluster{pair}, exit.Refused, "group 2 has two replicas", `drain {"broker":"b4"}`},
		{"drain b4 --undo", []apitypes.Cluster{viewOf(2, b4("active", busy))}, exit.OK, "b4 gets its share again", `undrain {"broker":"b4"}`},
		{"remove b4", []apitypes.Cluster{viewOf(2, b4("draining", leaves, busy)), viewOf(0, b4("draining", leaves)), viewOf(0)}, exit.OK, "b4 is no longer a member of the cluster", `remove {"broker":"b4"}`},
		{"remove b4", []apitypes.Cluster{viewOf(0), viewOf(2, b4("draining", leaves, busy)), viewOf(0, b4("active"))}, exit.Refused, "b4 stays a member", `remove {"broker":"b4"}`},
		{"remove b1", []apitypes.Cluster{viewOf(0)}, exit.Refused, "it stops when it is removed", ""},
		{"set copies 4", []apitypes.Cluster{viewOf(3), viewOf(0), four}, exit.OK, "each queue group is on 4 brokers", `settings {"copies":4}`},
		{"set copies 2", []apitypes.Cluster{replicas(0, 3), replicas(1, 2), replicas(0, 3)}, exit.Refused, "set to 3, not 2: a later change has overtaken", `settings {"copies":2}`},
		{"set copies 4", []apitypes.Cluster{replicas(0, 4)}, exit.Refused, "only 1 active broker for 4 replicas", `settings {"copies":4}`},
		{"move group 2 b1 b2 b3", []apitypes.Cluster{viewOf(0), viewOf(1), placed}, exit.Refused, "group 2 goes to b3, b1, b2: a later change", `place {"group":2,"brokers":["b1","b2","b3"]}`},
		{"drain b4", []apitypes.Cluster{viewOf(2, b4("draining", leaves, busy))}, exit.Failure, "b4 is being removed", `drain {"broker":"b4"}`},
		{"set groups 6", []apitypes.Cluster{viewOf(1), viewOf(0)}, exit.OK, "there are 6 queue groups", `settings {"groups":6}`},
		{"move group 2 b3 b1 b2", []apitypes.Cluster{viewOf(0), viewOf(1), placed}, exit.OK, "group 2 is on b3, b1, b2", `place {"group":2,"brokers":["b3","b1","b2"]}`},
		{"move group 2 --auto", []apitypes.Cluster{viewOf(0)}, exit.OK, "the cluster chooses the brokers of group 2 again", `place {"group":2,"brokers":[]}`},
		{"move group 2", nil, exit.Usage, "needs the names of the brokers", ""},
		{"move queue orders 3", []apitypes.Cluster{viewOf(0)}, exit.OK, "queue orders is in group 3", `move {"vhost":"/","queue":"orders","group":3}`},
		{"move queues", []apitypes.Cluster{viewOf(0), spreading, viewOf(0)}, exit.OK, "placed by their load, in up to 2 groups", `spread {}`},
		{"move queues", []apitypes.Cluster{viewOf(0), spreading, {Name: "b1", QueuesToSpread: 3}}, exit.OK, "some queues stay apart", `spread {}`},
		{"move queues orders 3", nil, exit.Usage, "unexpected argument", ""},
		{"move queue orders", nil, exit.Usage, "the number of a group", ""},
		{"move queue orders three", nil, exit.Usage, `"three": a queue group's number`, ""},
		{"move group 2 b1 --auto", nil, exit.Usage, "name no brokers", ""},
		{"move group q b1", nil, exit.Usage, `"q": a queue group's number`, ""},
		{"move group", nil, exit.Usage, "needs a group's number", ""},
		{"set copies four", nil, exit.Usage, `"four": a number`, ""},
		{"set copies 0", nil, exit.Usage, `"0": a number`, ""},
		{"set copies", nil, exit.Usage, "needs a number", ""},
		{"drain", nil, exit.Usage, "needs a broker's name", ""},
		{"remove b4 b3", nil, exit.Usage, "unexpected argument", ""},
	} {
		t.Run(c.line, func(t *testing.T) {
			t.Parallel()
			f := &changingCluster{views: c.views}
			clitest.Run(t, "", append(strings.Fields(c.line), "--api", f.serve(t))...).Want(t, c.code, c.says)
			if got := strings.Join(f.orders, ", "); got != c.orders {
				t.Errorf("the command sent the requests %s, want %s", got, c.orders)
			}
		})
	}
}

func TestARefusedClusterChangeIsExplained(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		line   string
		answer int
		reason string
		code   int
		says   string
	}{
		{"remove b4", 409, `removing it would lose the queues ["q in /"]`, exit.Refused, `would lose the queues ["q in /"]`},
		{"remove b9", 404, "the cluster has no broker of that name", exit.NotFound, `there is no broker "b9"`},
		{"drain b4", 409, "b4 is the only broker that is active", exit.Refused, "the only broker"},
		{"drain b4", 503, "no majority", exit.Timeout, "no majority"},
		{"move group 9 b1 b2 b3", 404, "the cluster has no queue group of that number", exit.NotFound, "there is no queue group 9"},
		{"move queue q 9", 404, "the cluster has no queue group of that number", exit.NotFound, "no queue group of that number"},
		{"set copies 9", 409, "9 replicas: from 1 to the 3 brokers that are active", exit.Refused, "9 replicas"},
	} {
		f := &changingCluster{views: []apitypes.Cluster{viewOf(0)}, code: c.answer, reason: c.reason}
		clitest.Run(t, "", append(strings.Fields(c.line), "--api", f.serve(t))...).Want(t, c.code, c.says)
	}
}

func TestChangesOfTheClusterAsJSON(t *testing.T) {
	t.Parallel()
	b4 := apitypes.Broker{Name: "b4", Number: 4, State: "draining", MayStop: true}
	url := (&changingCluster{views: []apitypes.Cluster{viewOf(0, b4)}}).serve(t)
	r := clitest.Run(t, "", "drain", "b4", "--json", "--api", url).Want(t, exit.OK)
	if !strings.Contains(r.Stdout, `"may_stop": true`) || r.Stderr != "" {
		t.Errorf("stdout %q, stderr %q; want may_stop true and no stderr", r.Stdout, r.Stderr)
	}
	url = (&changingCluster{views: []apitypes.Cluster{viewOf(0)}}).serve(t)
	clitest.Run(t, "", "remove", "b4", "--json", "--api", url).Want(t, exit.OK).WantOut(t, "{\n  \"broker\": \"b4\"\n}\n")
	clitest.Run(t, "", "set", "copies", "3", "--json", "--api", url).Want(t, exit.OK).WantOut(t, "{\n  \"copies\": 3\n}\n")
}

func TestAClusterChangeOutlivesAnInterruptedCommand(t *testing.T) {
	t.Parallel()
	f := &changingCluster{views: []apitypes.Cluster{viewOf(2, apitypes.Broker{Name: "b4", Number: 4, State: "draining", Leaves: true, Replicas: 2})}}
	asked := make(chan struct{})
	var once sync.Once
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		f.ServeHTTP(w, r)
		f.mu.Lock()
		defer f.mu.Unlock()
		if r.Method == http.MethodGet && len(f.orders) > 0 { // The command polls only after it has seen its request accepted.
			once.Do(func() { close(asked) })
		}
	}))
	defer s.Close()
	p := clitest.Start(t, "remove", "b4", "--api", s.URL)
	<-asked
	if code := p.Signal(t, os.Interrupt); code != exit.Interrupted {
		t.Errorf("exit code %d, want 130", code)
	}
	p.Stderr.WaitFor(t, "interrupted; the brokers continue")
	p.Stderr.WaitFor(t, "to undo it: mirrormq drain b4 --undo")
}

func TestStatusShowsChangesInProgress(t *testing.T) {
	broker := func(name, state string, change ...func(*apitypes.Broker)) apitypes.Broker {
		b := apitypes.Broker{Name: name, Number: 9, State: state, Running: true, Replicas: 1}
		for _, f := range change {
			f(&b)
		}
		return b
	}
	down := func(b *apitypes.Broker) { b.Running = false }
	drained := func(b *apitypes.Broker) { b.Replicas, b.MayStop = 0, true }
	for _, c := range []struct {
		view apitypes.Cluster
		want string
	}{
		{viewOf(0, broker("b4", "active")), ""},
		{viewOf(0, broker("b4", "")), ""}, // The state is empty at format level 0.
		{viewOf(0, broker("b4", "joining")), "b4 joins"},
		{viewOf(2, broker("b4", "draining")), "b4 is being drained, group 2 moves from b4 to b1, 2 moves left"},
		{viewOf(1, broker("b4", "draining", func(b *apitypes.Broker) { b.Leaves = true })), "b4 leaves, group 2 moves from b4 to b1, 1 move left"},
		{viewOf(0, broker("b4", "draining", drained)), "b4 is drained and may be stopped"},
		{viewOf(0, broker("b4", "draining", func(b *apitypes.Broker) { b.Leaves = true }), broker("b2", "active", down)), "b4 leaves"},
		{viewOf(0, broker("b4", "draining", drained), broker("b2", "active", down)), "b4 is drained and may be stopped"},
		{viewOf(0, broker("b4", "draining", drained, func(b *apitypes.Broker) { b.Running = false })), "b4 is drained"},
	} {
		if got := describeChanges(&c.view); got != c.want {
			t.Errorf("describeChanges = %q, want %q", got, c.want)
		}
	}
	var out strings.Builder
	v := viewOf(0, broker("b4", "active"))
	if err := printCluster(&out, &v, nil, v.Brokers[0].Since, 0); err != nil || strings.Contains(out.String(), "Changing") {
		t.Errorf("printCluster returned %v and printed %s, want a status without the line \"Changing\"", err, out.String())
	}
}
