package simulation

import (
	"errors"
	"fmt"
	"net/http"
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
	commits bool // the publisher uses a transaction instead of confirms
}

// Regression: such a broker confirmed the message once the older queues had it, and the new queue missed it.
func TestAMessageAfterABindReachesTheNewQueue(t *testing.T) {
	for _, c := range []lateBind{
		{"durable", "cut", false}, {"in memory", "cut", false}, {"none", "cut", false}, {"in memory", "cut", true},
		{"durable", "slow", false}, {"none", "slow", false},
		{"durable", "paused", false}, {"durable", "paused", true},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			p := plan{founders: 3, groups: 2, publishTimeout: 30 * time.Second, syncTime: time.Millisecond}
			playScene(t, 1, p, func(r *run) { r.playPhases(r.prepare, func() error { return c.play(r) }) })
		})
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
	if !c.publish(channel, "before the bind")() { // The late broker now has a lease.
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
		if c.commits { // The channel is closed.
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
	if c.older != "none" {
		_, err = channel.QueueDeclare("older", c.older == "durable", false, false, false, nil)
		err = errors.Join(err, channel.QueueBind("older", "", "amq.fanout", false, nil))
	}
	if c.commits {
		return channel, errors.Join(err, channel.Tx())
	}
	return channel, errors.Join(err, channel.Confirm(false))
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
	confirm, err := channel.PublishWithDeferredConfirm("amq.fanout", "", false, false, amqp091.Publishing{Body: []byte(body)})
	if c.commits {
		return func() bool { return err == nil && channel.TxCommit() == nil }
	}
	return func() bool { return err == nil && confirm.Wait() }
}

// Regression: the second of two declares was answered while the first still waited for a late broker.
func TestAMessageAfterARepeatedDeclareReachesTheQueue(t *testing.T) {
	// With three groups, the declaring broker leads one. So neither declare waits for an election.
	p := plan{founders: 3, groups: 3, publishTimeout: 30 * time.Second, syncTime: time.Millisecond}
	playScene(t, 1, p, func(r *run) { r.playPhases(r.prepare, r.publishAfterRepeatedDeclare) })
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
	c.publish(publisher, "before the declare")() // The late broker now has a lease.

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

func TestAnUnrelatedChangeFailsNoPublishThatNamesItsQueue(t *testing.T) {
	for _, commits := range []bool{false, true} {
		c := lateBind{older: "durable", trouble: "cut", commits: commits}
		p := plan{founders: 3, groups: 2, publishTimeout: 30 * time.Second, syncTime: time.Millisecond}
		playScene(t, 1, p, func(r *run) { r.playPhases(r.prepare, func() error { return c.publishByName(r) }) })
	}
}

func (c lateBind) publishByName(r *run) error {
	socket, err := r.DialAt(r.hosts[2].Broker, stage.AMQP)
	if err != nil {
		return err
	}
	defer socket.Close()
	channel, err := c.openPublisher(socket)
	if err != nil {
		return err
	}
	if !c.commits { // With more keys, a publish needs a lease, although the last one is old.
		c.publish(channel, "for a lease")()
		r.wait(2 * time.Second)
		copied := amqp091.Publishing{Headers: amqp091.Table{"CC": []any{"another"}}}
		if confirm, err := channel.PublishWithDeferredConfirm("", "older", false, false, copied); err != nil || !confirm.Wait() {
			return errors.Join(err, errors.New("a healthy broker has not confirmed a message with the header CC"))
		}
	}
	mend := c.begin(r, r.hosts[2])
	err = r.APIAt(r.hosts[0].Broker, http.MethodPut, "queues/%2F/unrelated", stage.Object{"durable": true}, nil)
	confirm, publishError := channel.PublishWithDeferredConfirm("", "older", false, false, amqp091.Publishing{})
	mend()
	switch err = errors.Join(err, publishError); {
	case err != nil:
		return err
	case c.commits:
		return channel.TxCommit()
	case !confirm.Wait():
		return errors.New("the publish got a nack")
	}
	return nil
}
