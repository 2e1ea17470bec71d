package apicommands

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

const clusterAnswer = `{"name":"b1","ack_quorum":"majority","format_level":1,"brokers":[
{"name":"b1","address":"h:1","running":true,"since":"2026-01-01T00:00:00Z","number":1,"state":"active"},
{"name":"b2","address":"h:2","running":true,"since":"2026-01-01T00:59:00Z","number":4,"state":"joining"},
{"name":"b3","address":"h:3","running":false,"since":"2026-01-01T01:00:00Z"}],
"groups":[
{"id":0,"kind":"topology","role":"leader","leader":"b1","preferred_leader":"b1","term":3,"commit":10,"last":11,
"mirrors":[{"name":"b2","lag":1200,"heard":true},{"name":"b3","lag":11,"heard":false}]},
{"id":1,"kind":"queues","role":"follower","leader":"b2","preferred_leader":"b3","members":["b3","b1","b2"],"term":4,"commit":7,"last":7,"lag":3,"mirrors":[]},
{"id":2,"kind":"queues","role":"none","leader":"","preferred_leader":"b2","members":["b2","b3"],"term":4,"mirrors":[]}],
"promotions":[{"group":1,"when":"2026-01-01T01:00:01Z","from":"b3","to":"b2","term":4,"reason":"gone","clean":false,"leaderless_ms":12.5,
"positions":[{"broker":"b2","term":3,"index":7},{"broker":"b1","term":3,"index":6}]},
{"group":0,"when":"2026-01-01T00:00:00Z","from":"","to":"b1","term":1,"reason":"started","clean":true,"leaderless_ms":300,"positions":[]}],
"promotions_total":2,"promotions_unclean":1}`

func TestStatusNamesTheGapsInStreams(t *testing.T) {
	log := &apitypes.Log{StreamBytes: 1, StreamMissing: 5, StreamGaps: []apitypes.StreamGap{{Vhost: "/", Queue: "s", First: 10, Last: 14}}}
	var out strings.Builder
	if err := printStatus(&out, &apitypes.Overview{Node: "b1"}, nil, []apitypes.Node{{Name: "b1", Log: log}}, nil); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"DAMAGED: no running replica has 5 messages", `stream "s" in vhost "/" lacks the offsets 10 to 14`} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("got\n%s\nwant %q in it", out.String(), want)
		}
	}
}

func TestStatusShowsHowFarABrokerHasCopiedStreams(t *testing.T) {
	log := &apitypes.Log{StreamCopying: []apitypes.StreamCopying{{Group: 2, Copied: 300 << 20, Total: 900 << 20}}}
	v := &statusView{cluster: &apitypes.Cluster{}, nodes: []apitypes.Node{{Name: "b1"}, {Name: "b3", Log: log}}}
	var out strings.Builder
	if err := printCluster(&out, v.cluster, v.nodes, time.Now(), 0); err != nil {
		t.Fatal(err)
	}
	watched := watchedStatus{statusView: v}
	for _, got := range []string{out.String(), fmt.Sprint(watched.totals())} {
		if want := "the streams of group 2 to b3: 300 MiB of 900 MiB"; !strings.Contains(got, want) {
			t.Errorf("got\n%s\nwant %q in it", got, want)
		}
	}
}

func TestStatusOfACluster(t *testing.T) {
	var v apitypes.Cluster
	if err := json.Unmarshal([]byte(clusterAnswer), &v); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	now := time.Date(2026, 1, 1, 1, 0, 5, 0, time.UTC)
	if err := printCluster(&out, &v, []apitypes.Node{{Name: "b1", Version: "0.3.0"}, {Name: "b2", Version: "0.2.0"}}, now, 1); err != nil {
		t.Fatal(err)
	}
	const want = `
BROKER      STATE  FOR   BACKBONE  MEMBER
b1 (asked)  up     1h0m  h:1       1 active
b2          up     1m5s  h:2       4 joining
b3          DOWN   5s    h:3       -
Releases     0.2.0 (b2), 0.3.0 (b1), unknown (b3); format level 1
Changing     b2 joins

GROUP  OF        LEADER       COPIES    TERM  COMMIT  LAST  HERE               MIRRORS
0      topology  b1           -         3     10      11    leader             b2 lacks 1,200, b3 SILENT
1      queues    b2 (for b3)  b3 b1 b2  4     7       7     follower, lacks 3  ask b2
2      queues    NONE         b2 b3     4     -       -     no copy            none

Quorum       publishes are confirmed at a majority unless their queue says otherwise
Promotions   2 seen, 1 unclean: confirmed messages may be lost

PROMOTED  GROUP  FROM  TO  TERM  BECAUSE        LEADERLESS  POSITIONS (TERM/INDEX)
4s ago    1      b3    b2  4     gone, UNCLEAN  12 ms       b2 3/7, b1 3/6
`
	if out.String() != want {
		t.Errorf("got:\n%s\nwant:\n%s", out.String(), want)
	}
	v.Brokers[1].Running = false
	out.Reset()
	if err := printCluster(&out, &v, nil, now, 0); err != nil || !strings.Contains(out.String(), "No majority can be reached from here") || strings.Contains(out.String(), "PROMOTED") {
		t.Errorf("want a warning about the majority and no promotions, got %v: %s", err, out.String())
	}
	v.Brokers[1].Address = "127.0.0.1:2"
	if err := printCluster(&out, &v, nil, now, 0); err != nil || !strings.Contains(out.String(), "can't reach the loopback address of b2") {
		t.Errorf("want a warning about b2's loopback address, got %v: %s", err, out.String())
	}
	v.Brokers[1].DeadLane = "replication"
	out.Reset()
	if err := printCluster(&out, &v, nil, now, 0); err != nil || !strings.Contains(out.String(), "its replication connection stays closed") {
		t.Errorf("want a warning about the replication link, got %v: %s", err, out.String())
	}
}

func TestStatusIncludesTheClusterState(t *testing.T) {
	t.Parallel()
	url := clitest.FakeAPI(t, map[string]string{"/api/overview": overviewAnswer, "/api/nodes": strings.Replace(nodesAnswer, "}]}]", `}]},{"name":"b3","running":false}]`, 1), "/api/cluster": clusterAnswer})
	r := clitest.Run(t, "", "status", "--api", url).Want(t, exit.OK) // b3 is down, but the command asks b1 and succeeds.
	for _, want := range []string{"Broker b1  running", "b2 lacks 1,200", "2 seen", "12 ms"} {
		if !strings.Contains(r.Stdout, want) {
			t.Errorf("want %q in: %s", want, r.Stdout)
		}
	}
	if strings.Contains(r.Stdout, "Broker b3") || strings.Contains(r.Stdout, "APPLIED") {
		t.Errorf("want no details of b3 and no APPLIED column, got %s", r.Stdout)
	}
	if r := clitest.Run(t, "", "status", "--api", url, "--json").Want(t, exit.OK); !strings.Contains(r.Stdout, `"promotions_unclean": 1`) {
		t.Errorf("status --json printed %s, want 1 unclean promotion", r.Stdout)
	}
}

func TestStatusNamesRunningBrokersThatAreNotCounted(t *testing.T) {
	t.Parallel()
	for counted, want := range map[string]string{"b1": "without the clients of b2, which did not answer", "b1 b2": ""} { // b3 is down.
		overview, err := json.Marshal(apitypes.Overview{Node: "b1", Brokers: strings.Fields(counted)})
		if err != nil {
			t.Fatal(err)
		}
		url := clitest.FakeAPI(t, map[string]string{"/api/overview": string(overview), "/api/nodes": nodesAnswer, "/api/cluster": clusterAnswer})
		got := clitest.Run(t, "", "status", "--api", url).Want(t, exit.OK).Stdout
		if !strings.Contains(got, want) || strings.Contains(got, "without") != (want != "") {
			t.Errorf("when the overview counts the clients of %s: want the note %q, got %s", counted, want, got)
		}
	}
}

func TestStatusIsWatchedUntilInterrupted(t *testing.T) {
	t.Parallel()
	answers := map[string]string{"/api/overview": overviewAnswer, "/api/nodes": nodesAnswer, "/api/cluster": clusterAnswer}
	var asked int
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/api/overview" {
			if asked++; asked == 2 {
				w.WriteHeader(http.StatusInternalServerError)
				return
			}
		}
		_, _ = w.Write([]byte(answers[r.URL.Path]))
	}))
	defer s.Close()
	p := clitest.Start(t, "status", "--watch", "--api", s.URL)
	p.Stdout.WaitFor(t, "asking again every second")
	p.Stdout.WaitForCount(t, "Broker b1  running", 2)
	if code := p.Signal(t, os.Interrupt); code != exit.OK {
		t.Fatalf("exit code %d, want 0: %s", code, p.Stderr.WaitFor(t, ""))
	}
	// A failure of the first request ends the command.
	clitest.Run(t, "", "status", "--watch", "--api", "http://127.0.0.1:1").Want(t, exit.Connect)
}

func TestAgoFormatsElapsedTime(t *testing.T) {
	now := time.Now()
	for d, want := range map[time.Duration]string{
		-time.Second: "0s", 1500 * time.Millisecond: "1s", 61 * time.Second: "1m1s", 25 * time.Hour: "1d1h", 3*time.Hour + 5*time.Minute: "3h5m",
	} {
		if got := ago(now, now.Add(-d)); got != want {
			t.Errorf("%v: got %s, want %s", d, got, want)
		}
	}
}

func TestTransferPrintsTheBrokersResponse(t *testing.T) {
	t.Parallel()
	code, answer := 0, ""
	var sent string
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body := make([]byte, 100)
		n, _ := r.Body.Read(body)
		if r.Method != http.MethodGet { // After a timeout, the command looks for the cause.
			sent = r.Method + " " + r.URL.Path + " " + string(body[:n])
		}
		w.WriteHeader(code)
		_, _ = w.Write([]byte(answer))
	}))
	defer s.Close()
	for _, c := range []struct {
		code   int
		answer string
		exit   int
		says   string
	}{
		{200, `{"group":1,"leader":"b3"}`, exit.OK, "b3 leads group 1"},
		{409, `{"error":"refused","reason":"b3 is not alive"}`, exit.Refused, "mirrormq: b3 is not alive"},
		{503, `{"error":"not_done","reason":"b3 did not take over"}`, exit.Timeout, "b3 did not take over"},
		{404, `{}`, exit.NotFound, "there is no group 1"},
		{403, `{}`, exit.Refused, "refused the login"},
	} {
		code, answer = c.code, c.answer
		clitest.Run(t, "", "transfer", "1", "b3", "--api", s.URL).Want(t, c.exit, c.says)
		if sent != `POST /api/cluster/transfer {"group":1,"to":"b3"}` {
			t.Errorf("the command sent %q, want a transfer of group 1 to b3", sent)
		}
	}
	clitest.Run(t, "", "transfer", "x", "b3").Want(t, exit.Usage, `"x" is not a group number`)
	clitest.Run(t, "", "transfer", "1").Want(t, exit.Usage, "a broker's name")
}

func TestStatusGivesTheReasonOfADiskAlarm(t *testing.T) {
	node := apitypes.Node{Name: "b1", DiskAlarm: true, DiskShortage: "/data/log has 0 free inodes, and needs 40"}
	var out strings.Builder
	if err := printStatus(&out, &apitypes.Overview{Node: "b1"}, nil, []apitypes.Node{node}, nil); err != nil {
		t.Fatal(err)
	}
	if want := "ALARM: publishers are blocked, because " + node.DiskShortage; !strings.Contains(out.String(), want) {
		t.Errorf("got\n%s\nwant %q in it", out.String(), want)
	}
}
