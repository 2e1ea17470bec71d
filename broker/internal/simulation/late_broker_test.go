package simulation

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/world"
)

// lateBind is a bind that the publisher's broker misses. The route has an older queue, unless older is "none".
type lateBind struct {
	older   string
	trouble string
	asks    string // "confirms", "commits", or "numbers" for confirms of an idempotent producer
}

// playLate plays a scene with three brokers. The last one is late.
func playLate(t *testing.T, groups int, scene func(*run) error) {
	p := plan{founders: 3, groups: groups, publishTimeout: 30 * time.Second, syncTime: time.Millisecond}
	playScene(t, 1, p, func(r *run) { r.playPhases(r.prepare, func() error { return scene(r) }) })
}

// Regression: such a broker confirmed the message once the older queues had it, and the new queue missed it.
func TestAMessageAfterABindReachesTheNewQueue(t *testing.T) {
	for _, c := range []lateBind{
		{"durable", "cut", "confirms"}, {"in memory", "cut", "commits"},
		{"durable", "slow", "confirms"}, {"none", "slow", "confirms"},
		{"durable", "paused", "confirms"}, {"durable", "paused", "commits"}, {"durable", "paused", "numbers"},
		{"in memory", "paused", "confirms"}, {"none", "paused", "confirms"}, {"weak", "paused", "confirms"},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) { playLate(t, 1, c.play) })
	}
}

func (c lateBind) play(r *run) error {
	late, other := r.hosts[2], r.hosts[0]
	socket, err := r.DialAt(late.Broker, stage.AMQP)
	if err != nil {
		return err
	}
	defer socket.Close()
	channel, err := c.openPublisher(socket)
	if err != nil {
		return err
	}
	if err := r.APIAt(other.Broker, http.MethodPut, "queues/%2F/new", stage.Object{"durable": true}, nil); err != nil {
		return err
	}
	if !c.publish(channel, "before the bind")() {
		return errors.New("a healthy broker has not confirmed a message")
	}

	mend := c.begin(r, late)
	if err := r.APIAt(other.Broker, http.MethodPost, "bindings/%2F/e/amq.fanout/q/new", stage.Object{}, nil); err != nil {
		mend()
		return err
	}
	isConfirmed := c.publish(channel, "after the bind")
	mend()
	wanted := "after the bind"
	if !isConfirmed() {
		if c.asks == "commits" { // The channel is closed.
			return nil
		}
		wanted = "repeated"
		err = r.await("a confirm", func() error {
			if !c.publish(channel, wanted)() {
				return errors.New("it is a nack")
			}
			return nil
		})
	}
	got, _, getError := channel.Get("new", true)
	if err = errors.Join(err, getError); err == nil && string(got.Body) != wanted {
		err = fmt.Errorf("the new queue has %q, want the confirmed message %q", got.Body, wanted)
	}
	return err
}

func (c lateBind) openPublisher(socket *stage.Socket) (*amqp091.Channel, error) {
	connection, err := openLibrary(socket.Conn)
	if err != nil {
		return nil, err
	}
	channel, err := connection.Channel()
	if err != nil {
		return nil, err
	}
	return channel, c.preparePublisher(channel)
}

// preparePublisher binds the older queue, and makes the channel ask for answers.
func (c lateBind) preparePublisher(channel *amqp091.Channel) (err error) {
	if c.older != "none" {
		arguments := amqp091.Table{}
		if c.older == "weak" {
			arguments["x-ack-quorum"] = "leader"
		}
		_, err = channel.QueueDeclare("older", c.older != "in memory", false, false, false, arguments)
		err = errors.Join(err, channel.QueueBind("older", "", "amq.fanout", false, nil))
	}
	if c.asks == "commits" {
		return errors.Join(err, channel.Tx())
	}
	return errors.Join(err, channel.Confirm(false))
}

// begin starts the trouble. The result ends it, after the broker has had time to route a publish.
func (c lateBind) begin(r *run, late *host) (mend func()) {
	r.Fault("%s is %s", late.Name, c.trouble)
	if c.trouble == "slow" {
		late.slowness.Store(int64(3 * time.Second))
		return func() { late.slowness.Store(0) }
	}
	_, l := late.now()
	eachRoute := func(change func(*world.World, string, string)) {
		for _, h := range r.hosts[:2] {
			change(r.World, late.Host, h.Host)
		}
	}
	eachRoute((*world.World).Cut)
	if c.trouble == "paused" {
		l.process.Pause()
	}
	return func() {
		if c.trouble == "paused" {
			l.process.Resume()
		}
		r.wait(100 * time.Millisecond)
		eachRoute((*world.World).Heal)
	}
}

// publish returns a function that waits for the broker's answer.
func (c lateBind) publish(channel *amqp091.Channel, body string) (isConfirmed func() bool) {
	m := amqp091.Publishing{Body: []byte(body)}
	if c.asks == "numbers" {
		m.Headers = amqp091.Table{"x-producer": "p", "x-producer-sequence": int64(channel.GetNextPublishSeqNo())}
	}
	confirm, err := channel.PublishWithDeferredConfirm("amq.fanout", "", false, false, m)
	if c.asks == "commits" {
		return func() bool { return err == nil && channel.TxCommit() == nil }
	}
	return func() bool { return err == nil && confirm.Wait() }
}

// Regression: the second of two declares was answered while the first still waited for a late broker.
func TestAMessageAfterARepeatedDeclareReachesTheQueue(t *testing.T) {
	// With three groups, the declaring broker leads one. So neither declare waits for an election.
	playLate(t, 3, (*run).publishAfterRepeatedDeclare)
}

func (r *run) publishAfterRepeatedDeclare() error {
	c := lateBind{older: "none", trouble: "cut"}
	var channels []*amqp091.Channel
	for _, h := range []*host{r.hosts[0], r.hosts[0], r.hosts[2]} {
		socket, err := r.DialAt(h.Broker, stage.AMQP)
		if err != nil {
			return err
		}
		defer socket.Close()
		channel, err := c.openPublisher(socket)
		if err != nil {
			return err
		}
		channels = append(channels, channel)
	}
	first, second, publisher := channels[0], channels[1], channels[2]
	c.publish(publisher, "before the declare")()

	mend := c.begin(r, r.hosts[2])
	_, err := first.QueueDeclare("new", true, false, false, true, nil)
	r.wait(100 * time.Millisecond)
	_, secondError := second.QueueDeclare("new", true, false, false, false, nil)
	confirm, publishError := publisher.PublishWithDeferredConfirm("", "new", false, false, amqp091.Publishing{})
	mend()
	if err = errors.Join(err, secondError, publishError); err != nil || !confirm.Wait() {
		return err
	}
	_, found, err := second.Get("new", true)
	if err == nil && !found {
		err = errors.New("the queue lacks the confirmed message")
	}
	return err
}

// A publish that names its queue must fail only if that name has a new queue.
func TestALateBrokerConfirmsNoMessageForAReplacedQueue(t *testing.T) {
	for _, asks := range []string{"confirms", "commits"} {
		for _, change := range []string{"unrelated", "deleted", "replaced"} {
			c := lateBind{older: "durable", trouble: "paused", asks: asks}
			t.Run(asks+"/"+change, func(t *testing.T) {
				playLate(t, 1, func(r *run) error { return c.publishByName(r, change) })
			})
		}
	}
}

func (c lateBind) publishByName(r *run, change string) error {
	socket, err := r.DialAt(r.hosts[2].Broker, stage.AMQP)
	if err != nil {
		return err
	}
	defer socket.Close()
	channel, err := c.openPublisher(socket)
	if err != nil {
		return err
	}
	mend := c.begin(r, r.hosts[2])
	other, declared := r.hosts[0].Broker, "unrelated"
	if change != "unrelated" {
		err = r.APIAt(other, http.MethodDelete, "queues/%2F/older", nil, nil)
	}
	if change == "replaced" {
		declared = "older"
	}
	err = errors.Join(err, r.APIAt(other, http.MethodPut, "queues/%2F/"+declared, stage.Object{"durable": true}, nil))
	confirm, publishError := channel.PublishWithDeferredConfirm("", "older", false, false, amqp091.Publishing{})
	mend()
	if err = errors.Join(err, publishError); err != nil {
		return err
	}
	isConfirmed := (c.asks == "commits" && channel.TxCommit() == nil) || (c.asks == "confirms" && confirm.Wait())
	if want := change != "replaced"; isConfirmed != want {
		return fmt.Errorf("the message is confirmed: %v, want %v", isConfirmed, want)
	}
	return nil
}

func TestAReceiptCoversAnEarlierSendAfterABind(t *testing.T) {
	playLate(t, 1, (*run).sendAfterBind)
}

func (r *run) sendAfterBind() error {
	late, other := r.hosts[2], r.hosts[0].Broker
	socket, err := r.DialAt(late.Broker, stage.STOMP)
	if err != nil {
		return err
	}
	defer socket.Close()
	send := func(frame string) { _, _ = io.WriteString(socket.Conn, frame+"\n\n\x00") } // A failed write shows in the answer.
	answers := bufio.NewReader(socket.Conn)
	send("CONNECT\naccept-version:1.2\nlogin:guest\npasscode:guest")
	if _, err := answers.ReadString(0); err != nil {
		return err
	}

	mend := lateBind{trouble: "paused"}.begin(r, late)
	err = errors.Join(
		r.APIAt(other, http.MethodPut, "queues/%2F/new", stage.Object{"durable": true}, nil),
		r.APIAt(other, http.MethodPost, "bindings/%2F/e/amq.fanout/q/new", stage.Object{}, nil))
	send("SEND\ndestination:/exchange/amq.fanout")
	send("DISCONNECT\nreceipt:1")
	mend()
	answer, readError := answers.ReadString(0)
	if err = errors.Join(err, readError); err != nil || strings.Contains(answer, "Not stored") {
		return err
	}
	var got []stage.Object
	request := stage.Object{"count": 1, "ackmode": "ack_requeue_false", "encoding": "auto"}
	if err := r.APIAt(other, http.MethodPost, "queues/%2F/new/get", request, &got); err != nil || len(got) == 1 {
		return err
	}
	return fmt.Errorf("the new queue lacks the message, although the client has got %q", answer)
}
