package broker_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// operatedMove is a broker with three groups, whose queue q has two messages.
type operatedMove struct {
	bt.Client
	broker    *broker.Broker
	stops     *moveStops
	queue     *topology.Queue
	to, third entry.GroupID
}

func startOperatedMove(t *testing.T) *operatedMove {
	t.Parallel()
	_, b := startWithGroups(t, 3)
	o := &operatedMove{Client: bt.NewClient(t, b), broker: b, stops: stopMovesOf(b)}
	o.Declare("q", nil)
	o.PublishConfirmed("q", bt.Texts("a b")...)
	o.queue = b.Metadata().Queue("/", "q")
	o.to = o.queue.Group%3 + 1
	o.third = o.to%3 + 1
	return o
}

// ask requests a move, and returns the answer's status and body.
func (o *operatedMove) ask(to entry.GroupID) string {
	status, text := bt.Try(o.T, o.broker, bt.Guest, http.MethodPost, "cluster/move", fmt.Sprintf(`{"vhost":"/","queue":"q","group":%d}`, to))
	return fmt.Sprint(status, " ", strings.TrimSpace(text))
}

// askAside is like ask, but returns at once.
func (o *operatedMove) askAside(to entry.GroupID) <-chan string {
	answer := make(chan string, 1)
	go func() { answer <- o.ask(to) }()
	return answer
}

func (o *operatedMove) expectAnswer(got string, status int, text string) {
	o.T.Helper()
	testsupport.ExpectText(o.T, "the answer", got, fmt.Sprint(status, " {"))
	testsupport.ExpectText(o.T, "the answer", got, text)
}

func (o *operatedMove) expectIn(group entry.GroupID) {
	o.T.Helper()
	if q := o.broker.Metadata().Queue("/", "q"); q.Group != group || q.IsMoving() {
		o.T.Errorf("the queue is at %+v with the move %+v, want it at rest in group %d", q.Home(), q.Move, group)
	}
	o.ExpectQueue("q", "a b")
}

func TestAMoveOutlastsItsRequest(t *testing.T) {
	bt.Long(t)
	o := startOperatedMove(t)
	move := o.stops.expect(t, o.queue.ID, stepBegun)
	o.expectAnswer(o.ask(o.to), http.StatusAccepted, `"copying":true`)
	o.expectAnswer(o.ask(o.third), http.StatusConflict, fmt.Sprint("is being copied to group ", o.to))
	again := o.askAside(o.to)
	move.resume()
	o.expectAnswer(<-again, http.StatusOK, fmt.Sprintf(`"group":%d}`, o.to))
	o.expectIn(o.to)
}

func TestAMoveToThePresentGroupCancelsTheCopying(t *testing.T) {
	o := startOperatedMove(t)
	move := o.stops.expect(t, o.queue.ID, stepCopied)
	first := o.askAside(o.to)
	move.awaitStep(t)
	o.expectAnswer(o.ask(o.queue.Group), http.StatusOK, fmt.Sprintf(`"group":%d}`, o.queue.Group))
	o.expectAnswer(<-first, http.StatusConflict, "another request has cancelled the move")
	move.resume()
	awaitDropped(t, o.broker, o.to, o.queue.ID)
	o.expectIn(o.queue.Group)
}

func TestAMoveThatIsGivenUpSaysWhy(t *testing.T) {
	o := startOperatedMove(t)
	o.stops.expect(t, o.queue.ID, stepCancelled).resume()
	o.expectAnswer(o.ask(o.to), http.StatusConflict, errLostStep.Error())
	awaitDropped(t, o.broker, o.to, o.queue.ID)
	o.expectAnswer(o.ask(o.third), http.StatusOK, fmt.Sprintf(`"group":%d}`, o.third))
	o.expectIn(o.third)
}

// In the topology's op, the end of this name and the queue's id read like an op for the queue's group.
func TestAMovedQueueIsDeletedWhateverItsName(t *testing.T) {
	const name = "invoices-02"
	o := startOperatedMove(t)
	o.Declare(name, nil)
	body := fmt.Sprintf(`{"vhost":"/","queue":%q,"group":%d}`, name, o.broker.Metadata().Queue("/", name).Group%3+1)
	if status, text := bt.Try(t, o.broker, bt.Guest, http.MethodPost, "cluster/move", body); status != http.StatusOK {
		t.Fatalf("the move gets %d %s, want 200", status, text)
	}
	if status, text := bt.Try(t, o.broker, bt.Guest, http.MethodDelete, "queues/%2F/"+name, ""); status != http.StatusNoContent {
		t.Fatalf("the deletion gets %d %s, want 204", status, text)
	}
	o.expectIn(o.queue.Group)
}
