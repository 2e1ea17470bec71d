package limits

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/mqtttest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// target is what the neighbours meet. Protocols without retained messages get them as they are published.
type target string

const queues, streams, retained target = "queues", "streams", "retained"

// place says where one neighbour subscribes and publishes.
type place struct {
	target target
	client string
	number int
}

// kinds are the two kinds of messages. Half of the neighbours get each.
var kinds = [...]string{"large", "small"}

func (p place) key() string { return "news." + kinds[p.number%2] }

// queue is the neighbour's own queue, or the stream that it shares.
func (p place) queue() string {
	if p.target == streams {
		return kinds[p.number%2]
	}
	return fmt.Sprint("q", p.number)
}

// cell is one run of the table.
type cell struct {
	column
	row
	target     target
	alarm      bool
	neighbours int
}

func (c cell) String() string {
	alarm := map[bool]string{false: "calm", true: "alarm"}[c.alarm]
	return fmt.Sprintf("%s/%s/%s/%s/%d", c.column.name, c.row.name, c.target, alarm, c.neighbours)
}

// crowd is the number of neighbours in a cell. If the broker held all their messages, that would be over 1 GiB.
const crowd = 50

func allCells() (cells []cell) {
	for _, column := range columns {
		for _, row := range rows {
			for _, target := range column.targets {
				cells = append(cells, cell{column, row, target, false, crowd}, cell{column, row, target, true, crowd})
			}
		}
	}
	return cells
}

func (c cell) pairs() (pairs []string) {
	values := strings.Split(c.String(), "/")
	for i, a := range values {
		for _, b := range values[:i] {
			pairs = append(pairs, a+" "+b)
		}
	}
	return pairs
}

// withEveryPair chooses few cells, in which any two values meet that meet in the whole table.
func withEveryPair(cells []cell) (chosen []cell) {
	met := make(map[string]bool)
	news := func(c cell) int { return len(slices.DeleteFunc(c.pairs(), func(p string) bool { return met[p] })) }
	for {
		best := slices.MaxFunc(cells, func(a, b cell) int { return news(a) - news(b) })
		if news(best) == 0 {
			return chosen
		}
		chosen = append(chosen, best)
		for _, p := range best.pairs() {
			met[p] = true
		}
	}
}

// worstRows need the most memory. Without -short, their calm cells run again with ten times as many neighbours.
var worstRows = []string{"never-reads", "stops-within-a-message", "subscribes-to-everything"}

// TestTable lets each kind of bad neighbour speak each protocol, in 512 MiB.
func TestTable(t *testing.T) {
	systemtest.Suite(t)
	cells := withEveryPair(allCells())
	if !testing.Short() {
		cells = allCells()
		for _, c := range cells {
			if !c.alarm && slices.Contains(worstRows, c.row.name) {
				c.neighbours *= 10
				cells = append(cells, c)
			}
		}
	}
	for _, c := range cells {
		t.Run(c.String(), func(t *testing.T) { c.run(newNeighbourhood(t)) })
	}
}

// visitTime is how long the neighbours misbehave before the checks begin.
const visitTime = 1500 * time.Millisecond

func (c cell) run(n neighbourhood) {
	c.prepare(n)
	c.feed(n)
	if c.alarm {
		n.raiseAlarm()
	}
	ctx, leave := context.WithCancel(n.ctx)
	var all sync.WaitGroup
	defer all.Wait()
	defer leave()
	largeMessage := sync.OnceValue(func() []byte { return c.publish(c.neighbour(n, 0).place, 0, "", filler[:c.maxBody]) })
	for i := range c.neighbours {
		one := c.neighbour(n, i)
		one.largeMessage = largeMessage
		all.Go(func() { c.play(ctx, one) })
	}
	pause(n.t, visitTime)
	if c.alarm {
		n.consumeBallast()
	}
	if c.publishes {
		leave()
	}
	c.feed(n)
	n.expectLargeMessage()
	if c.alarm || c.publishes { // The bystander may have waited.
		_, _, _ = n.bystander.since()
	} else if alarms := n.lines("alarm: publishers are blocked"); alarms > 0 {
		n.t.Errorf("neighbours that only consume have raised %d alarms", alarms)
	}
	n.checkBystander()
}

func (c cell) neighbour(n neighbourhood, i int) neighbour {
	address := map[string]string{"": n.amqp, "--stomp": n.stomp, "--mqtt": n.mqtt, "--stream": n.stream}[c.flag]
	return neighbour{column: c.column, place: place{c.target, fmt.Sprint("n", i), i}, address: address}
}

// prepare declares the queues, and proves that the column's bytes work. That also begins MQTT's persistent sessions.
func (c cell) prepare(n neighbourhood) {
	for i := range c.neighbours {
		one := c.neighbour(n, i)
		switch {
		case c.target == streams && i < len(kinds):
			n.declare(one.queue(), true, amqp091.Table{"x-queue-type": "stream"})
		case c.target == queues && c.flag != "--mqtt":
			n.declare(one.queue(), true, nil)
		default:
			continue
		}
		testsupport.Must(n.t, n.QueueBind(one.queue(), one.key()+".#", "amq.topic", false, nil))
	}
	for i := range c.neighbours {
		if i == 0 || (c.target == queues && c.flag == "--mqtt") {
			c.neighbour(n, i).expectEcho(n)
		}
	}
}

// expectEcho publishes a message, and reads until it comes back.
func (one neighbour) expectEcho(n neighbourhood) {
	ctx, leave := context.WithTimeout(n.ctx, wait.Patience)
	defer leave()
	socket, err := one.connect(ctx, 1)
	testsupport.Must(n.t, err)
	echo := "echo-of-" + one.client + "."
	_, err = socket.Write(one.publish(one.place, 0, "a", echo))
	var got []byte
	for piece := make([]byte, 64<<10); err == nil && !bytes.Contains(got, []byte(echo)); {
		var size int
		size, err = socket.Read(piece)
		got = append(got, piece[:size]...)
	}
	if err != nil {
		n.t.Fatalf("the neighbour's message has not come back: %v after %q", err, got)
	}
}

// feed gives each neighbour over 10 MiB, as a well-behaved publisher.
func (c cell) feed(n neighbourhood) {
	if c.target == retained {
		n.feedRetained()
		return
	}
	testsupport.Must(n.t, publishOne(n.ctx, n.Channel, "amq.topic", "news.large", []byte(filler)))
	small := amqp091.Publishing{Body: []byte(filler[:10_000])}
	for range 1000 {
		testsupport.Must(n.t, n.PublishWithContext(n.ctx, "amq.topic", "news.small", false, false, small))
	}
	testsupport.Must(n.t, publishOne(n.ctx, n.Channel, "amq.topic", "news.small", small.Body))
}

// feedRetained stays within the default limit of retained messages. It also sends larger ones that are not retained.
func (n neighbourhood) feedRetained() {
	publisher := mqtttest.Dial(n.t, n.mqtt, 5).Connect("clean=1")
	id := 0
	send := func(topic string, retain, size int) {
		id++
		publisher.Send(fmt.Sprintf("PUBLISH qos=1 id=%d retain=%d topic=news/%s payload=%s", id, retain, topic, filler[:size]))
	}
	send("large", 0, 12<<20)
	send("large/state", 1, 3<<20)
	for i := range 500 {
		send("small", 0, 20_000)
		send(fmt.Sprint("small/", i), 1, 10_000)
	}
	for range id {
		publisher.Expect("PUBACK")
	}
}

// raiseAlarm fills a queue in memory until the broker blocks its publishers.
func (n neighbourhood) raiseAlarm() {
	n.declare("ballast", false, nil)
	connection, channel, err := n.channel()
	testsupport.Must(n.t, err)
	n.t.Cleanup(func() { _ = connection.CloseDeadline(time.Now()) })
	blocked := connection.NotifyBlocked(make(chan amqp091.Blocking, 100))
	testsupport.Must(n.t, channel.Confirm(false))
	for len(blocked) == 0 {
		confirm, err := channel.PublishWithDeferredConfirm("", "ballast", false, false, amqp091.Publishing{Body: []byte(filler[:1<<20])})
		testsupport.Must(n.t, err)
		select {
		case <-confirm.Done():
		case <-blocked:
			return
		case <-n.ctx.Done():
			n.t.Fatal("the ballast has raised no alarm")
		}
	}
}

// consumeBallast shows that a consumer goes on during the alarm.
func (n neighbourhood) consumeBallast() {
	connection, channel, err := n.channel()
	testsupport.Must(n.t, err)
	defer connection.Close()
	closed := channel.NotifyClose(make(chan *amqp091.Error, 1))
	ballast, err := channel.QueueDeclarePassive("ballast", false, false, false, false, nil)
	testsupport.Must(n.t, err)
	deliveries, err := channel.Consume("ballast", "", true, false, false, false, nil)
	testsupport.Must(n.t, err)
	for i := range ballast.Messages {
		select {
		case <-deliveries:
		case err := <-closed:
			n.t.Fatalf("the consumer of the ballast has ended after %d messages: %v", i, err)
		case <-n.ctx.Done():
			n.t.Fatalf("the consumer of the ballast has got %d of %d messages", i, ballast.Messages)
		}
	}
}

// expectLargeMessage shows that a well-behaved sender and receiver of a large message are served.
func (n neighbourhood) expectLargeMessage() {
	n.declare("well-behaved", true, nil)
	testsupport.Must(n.t, publishOne(n.ctx, n.Channel, "", "well-behaved", []byte(filler)))
	n.expectMessage("well-behaved", nil)
}
