package broker_test

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

var everywhere = flag.Bool("twin.everywhere", false, "run each row at each step at all three brokers")

const (
	// movesAtOnce is how many queues a broker copies at once, so no more moves can wait at an early step.
	movesAtOnce = 4
	// headStart is how long a stopped move waits for operations that may be waiting for it.
	headStart = 40 * time.Millisecond
)

// twinBed is a cluster in which queues move between two groups with different leaders.
type twinBed struct {
	*testCluster
	stops    *moveStops
	from, to entry.GroupID
	// The late broker leads neither group. Its topology misses the step at which the move was stopped.
	oldLeader, newLeader, late string
	queues                     int
	twins                      map[string][]string // the answers of the queues that stay, by row
}

// Each row of twinRows runs at each step of a move. It runs at one of three brokers in turn, unless the flag
// -twin.everywhere is set.
func TestAMovingQueueAnswersAsItsTwin(t *testing.T) {
	t.Parallel()
	bed := startTwinBed(t)
	bed.askTwins(t)
	places := []struct{ name, broker string }{{"old leader", bed.oldLeader}, {"new leader", bed.newLeader}, {"late broker", bed.late}}
	for s, step := range moveSteps {
		for p, place := range places {
			var rows []twinRow
			for r, row := range twinRows {
				if *everywhere || (r+s+p)%len(places) == 0 {
					rows = append(rows, row)
				}
			}
			t.Run(step.name+"/"+place.name, func(t *testing.T) {
				for batch := range slices.Chunk(rows, movesAtOnce) {
					bed.play(t, batch, step, place.broker)
				}
			})
		}
	}
}

func startTwinBed(t *testing.T) *twinBed {
	bed := &twinBed{twins: make(map[string][]string)}
	bed.testCluster = startFormedCluster(t, 3, func(c *broker.Config) {
		c.Groups, c.MQTT, c.STOMP = 3, "127.0.0.1:0", "127.0.0.1:0"
	})
	led := make(map[string]entry.GroupID)
	for g := range entry.GroupID(3) {
		led[bed.PreferredLeader(g+1)] = g + 1
	}
	bed.oldLeader = bed.PreferredLeader(entry.Topology)
	bed.newLeader, bed.late = bed.Others(bed.oldLeader)[0], bed.Others(bed.oldLeader)[1]
	bed.from, bed.to = led[bed.oldLeader], led[bed.newLeader]
	if len(led) != 3 {
		t.Fatalf("the leaders are %v, want one group for each broker", led)
	}
	bed.stops = stopMovesOf(slices.Collect(maps.Values(bed.Brokers))...)
	return bed
}

// newName returns a name for a trial's queue.
func (bed *twinBed) newName() string {
	bed.queues++
	return fmt.Sprint("t", bed.queues)
}

// askTwins runs each row on a queue that stays.
func (bed *twinBed) askTwins(t *testing.T) {
	var mu sync.Mutex
	var all sync.WaitGroup
	running := make(chan struct{}, 2*movesAtOnce) // The HTTP API limits the requests of one address.
	for _, row := range twinRows {
		name := bed.newName()
		running <- struct{}{}
		all.Go(func() {
			defer func() { <-running }()
			q := newTrial(t, bed.Brokers[bed.oldLeader], bed.Brokers[bed.newLeader], name, row)
			q.run(row.before)
			q.run(row.during)
			q.conclude()
			mu.Lock()
			defer mu.Unlock()
			bed.twins[row.name] = q.answers
		})
	}
	all.Wait()
	if t.Failed() {
		t.FailNow()
	}
}

// batch coordinates the trials whose moves stop together.
type batch struct {
	prepared, operated, concluded sync.WaitGroup
	stopped, moved                chan struct{}
	queues                        sync.Map // the set of the prepared queues' ids
}

// play runs some rows at a broker, while their queues' moves wait at a step.
func (bed *twinBed) play(t *testing.T, rows []twinRow, step moveStep, at string) {
	b := &batch{stopped: make(chan struct{}), moved: make(chan struct{})}
	operate := sync.OnceFunc(func() { close(b.stopped) })
	defer b.concluded.Wait()
	defer close(b.moved)
	defer operate()
	for _, row := range rows {
		bed.startTrial(t, b, row, at)
	}
	b.prepared.Wait()
	var moves []*stoppedMove
	for id := range b.queues.Range {
		moves = append(moves, bed.stops.begin(t, bed.Brokers[bed.oldLeader], id.(entry.QueueID), bed.to, step))
	}
	for _, m := range moves {
		defer m.resume()
		m.awaitStep(t)
	}
	catchUp := func() {}
	if at == bed.late {
		catchUp = bed.leaveBehind(t, moves)
	}
	operate()
	awaitBriefly(&b.operated)
	catchUp()
	for _, m := range moves {
		m.resume()
	}
	for _, m := range moves {
		m.finish(t)
	}
}

// leaveBehind lets the moves go as far as they can without the late broker.
func (bed *twinBed) leaveBehind(t *testing.T, moves []*stoppedMove) (catchUp func()) {
	catchUp = stallLoop(t, bed.Brokers[bed.late].Metadata().Loop())
	for _, m := range moves {
		m.resume()
	}
	<-time.After(headStart)
	return catchUp
}

func awaitBriefly(operations *sync.WaitGroup) {
	done := make(chan struct{})
	go func() {
		operations.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(headStart):
	}
}

// startTrial runs a row in a subtest, and compares its answers with the twin's.
func (bed *twinBed) startTrial(t *testing.T, b *batch, row twinRow, at string) {
	name := bed.newName()
	b.prepared.Add(1)
	b.operated.Add(1)
	prepared, operated := sync.OnceFunc(b.prepared.Done), sync.OnceFunc(b.operated.Done)
	b.concluded.Go(func() {
		defer prepared()
		defer operated()
		t.Run(row.name, func(t *testing.T) {
			q := newTrial(t, bed.Brokers[bed.oldLeader], bed.Brokers[at], name, row)
			q.run(row.before)
			record := bed.Brokers[bed.oldLeader].Metadata().Queue("/", q.name)
			if record.Group != bed.from {
				t.Logf("the queue is in group %d, because a leader has changed", record.Group)
			}
			b.queues.Store(record.ID, true)
			prepared()
			<-b.stopped
			q.run(row.during)
			operated()
			<-b.moved
			wait.For(t, "the broker to learn of the move's end", func() bool {
				now := bed.Brokers[at].Metadata().QueueByID(record.ID)
				return now == nil || !now.IsMoving()
			})
			q.conclude()
			expectTwinAnswers(t, q.answers, bed.twins[row.name])
		})
	})
}

func expectTwinAnswers(t *testing.T, got, twin []string) {
	t.Helper()
	for i := range twin {
		if got[i] != twin[i] {
			t.Errorf(bt.BrokenPromise+"answer %d of the moving queue is\n\t%s\nbut its twin's is\n\t%s", i+1, got[i], twin[i])
		}
	}
}
