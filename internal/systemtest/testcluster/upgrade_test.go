package testcluster

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/systemtest"
)

var released = flag.String("released", "", "commit of the release to upgrade from")

// A cluster that runs the previous release is upgraded broker by broker, under load. While one broker
// still runs the old release, each broker leads once, moves a queue, and fails once. A broker of each release
// loses its data, and gets it back from a leader of the other. The queues move again when the format level has risen.
// So does one that the old release has moved.
func TestAClusterIsUpgradedBrokerByBroker(t *testing.T) {
	if *released == "" {
		t.Skip("skipped: needs a release (make upgrade)")
	}
	old := BuildRelease(t, *released)
	today := systemtest.Binary(t)
	r := startRelease(t, old, "--cluster-secret", "the secret of an upgraded cluster")
	b := r.cluster.Brokers
	r.until("the members are in the topology", func() bool { return r.describe(b[0]).Brokers[2].Number == 3 })
	before := r.formatLevel(b[0])
	movedMessages := r.fillMoved(b[2], 1000)
	r.moveQueue(b[2], movedQueue)
	protocols := r.startProtocols()
	use := func() {
		t.Helper()
		r.changeQueues()
		protocols.playRounds()
	}
	use()
	r.publishOnce(b[0])
	r.putShovel(b[0], "old")
	r.upgrade(b[0], today)
	use()
	r.upgrade(b[0], old) // A rollback is still possible.
	r.restartWith(b[0], today, Killed)
	use()
	r.restartWith(b[0], old, Killed) // Each release also opens the log that the other has left in a crash.
	for _, one := range b[:2] {
		r.upgrade(one, today)
	}
	use()
	r.putShovel(b[0], "mixed")
	for i, leader := range b {
		r.lead(leader)
		r.moveQueue(leader, protocols.busyQueues()[i])
		use()
		r.play(Killed, leader, time.Second)
	}
	for _, pair := range [][2]*Broker{{b[2], b[0]}, {b[0], b[2]}} {
		r.lead(pair[0])
		r.play(Lost, pair[1], 0)
		use()
	}
	if level := r.formatLevel(b[0]); level != before {
		t.Errorf("the format level is %d, want %d until %s is upgraded", level, before, b[2].Name)
	}
	r.cluster.Ledger.LeadersHandOver() // Each broker's switch to encryption makes its groups change their leaders.
	r.upgrade(b[2], today)
	r.until("the brokers write this release's formats", func() bool { return r.formatLevel(b[0]) == topology.FormatLevel })
	for _, one := range b {
		r.until(one.Name+" encrypts", func() bool { return strings.Contains(one.Tail(1<<20), "between brokers is encrypted") })
	}
	use()
	r.awaitShovels(b[1], "mixed", "old")
	r.publishOnce(b[1])
	r.must(r.withChannel(b[2], func(ch *amqp091.Channel) error {
		if left, err := ch.QueuePurge("once", false); err != nil || left != 1 {
			return fmt.Errorf(systemtest.BrokenPromise+"a publish that was retried after the upgrade is in the queue %d times, want once (%v)", left, err)
		}
		return nil
	}))
	for i, name := range protocols.busyQueues() {
		r.moveQueue(b[i], name)
	}
	r.expectOldMoveWhole(b[0], movedMessages)
	r.cluster.Ledger.LeadersStay()
	r.play(Killed, r.leader(), time.Second)
	if before < topology.FormatLevel {
		r.play(Fault{"downgraded", Stopped.Strike, refusedBy(old)}, b[0], 0)
	} else { // The level has stayed, so the old release must still read all data.
		r.upgrade(b[0], old)
		r.lead(b[0])
	}
	use()
	protocols.finish()
	r.judge()
}

// putShovel stores a shovel between two queues of the cluster.
func (r *run) putShovel(b *Broker, name string) {
	r.t.Helper()
	value := fmt.Sprintf(`{"value":{"src-uri":"amqp://","src-queue":"%s.in","dest-uri":"amqp://","dest-queue":"%[1]s.out"}}`, name)
	r.must(b.api().Call(r.ctx, http.MethodPut, "/api/parameters/shovel/%2F/"+name, value, nil))
}

// awaitShovels waits until the named shovels run. The names must be sorted.
func (r *run) awaitShovels(b *Broker, names ...string) {
	r.t.Helper()
	for i, name := range names {
		r.until("shovel "+name+" runs", func() bool {
			var links []apitypes.Link
			err := b.get(r.ctx, "/api/links", &links)
			return err == nil && len(links) == len(names) && links[i].State == apitypes.LinkRunning
		})
	}
}

// refusedBy returns a function that starts an old release on a broker's data and expects it to refuse
// the data. The function then restarts the broker with its previous binary.
func refusedBy(old string) func(context.Context, *Cluster, *Broker) error {
	return func(ctx context.Context, c *Cluster, b *Broker) error {
		if err := expectRefusal(ctx, old, b, "start a newer release"); err != nil {
			return err
		}
		return c.Restart(ctx, b)
	}
}

// expectRefusal runs a binary on a stopped broker's data. It must exit with code 1, and give the advice.
func expectRefusal(ctx context.Context, binary string, b *Broker, advice string) error {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	command := exec.CommandContext(ctx, binary, launch.Override(b.args...)...)
	out, err := command.CombinedOutput()
	if command.ProcessState.ExitCode() != 1 || !bytes.Contains(out, []byte(advice)) {
		return fmt.Errorf("the broker exited with %v, want exit code 1 and the advice %q:\n%s", err, advice, out)
	}
	return nil
}

// publishOnce publishes an idempotent producer's first message. Further calls publish duplicates of it.
func (r *run) publishOnce(b *Broker) {
	r.t.Helper()
	r.must(r.withChannel(b, func(ch *amqp091.Channel) error {
		if _, err := ch.QueueDeclare("once", true, false, false, false, nil); err != nil {
			return err
		}
		return r.publishConfirmed(ch, "once", amqp091.Table{"x-producer": "p", "x-producer-sequence": int64(1)})
	}))
}

// publishConfirmed publishes a message whose body is its queue's name, and waits for the confirm.
func (r *run) publishConfirmed(ch *amqp091.Channel, queue string, headers amqp091.Table) error {
	confirm, err := ch.PublishWithDeferredConfirmWithContext(r.ctx, "", queue, true, false, amqp091.Publishing{Headers: headers, Body: []byte(queue)})
	if err != nil {
		return err
	}
	if ok, err := confirm.WaitContext(r.ctx); err != nil || !ok {
		return fmt.Errorf("a publish to %s is not confirmed: %w", queue, err)
	}
	return nil
}

// startRelease starts three brokers that run the given binary, and their clients.
func startRelease(t *testing.T, binary string, args ...string) *run {
	t.Helper()
	config := Config{Binary: binary, Dir: directory(t), Brokers: 3, MQTT: true, Stream: true, Args: []string{"--groups", "2", "--copies", "3"}}
	config.Args = append(config.Args, args...)
	return startConfig(t, config).withClients(quorum("majority"))
}

// upgrade stops a broker and restarts it with the binary of another release.
func (r *run) upgrade(b *Broker, binary string) {
	r.t.Helper()
	r.restartWith(b, binary, Stopped)
}

// restartWith ends a broker as the fault does, and restarts it with the binary of another release.
func (r *run) restartWith(b *Broker, binary string, end Fault) {
	r.t.Helper()
	r.play(Fault{
		end.Name + " and given another release", end.Strike,
		func(ctx context.Context, c *Cluster, b *Broker) error {
			b.Upgrade(binary)
			return c.Restart(ctx, b)
		},
	}, b, 0)
}

// lead makes a broker the leader of the topology and of both queue groups.
func (r *run) lead(b *Broker) {
	r.t.Helper()
	r.cluster.Ledger.LeadersHandOver()
	defer r.cluster.Ledger.LeadersStay()
	for group := range uint32(3) {
		r.until(fmt.Sprintf("%s leads group %d", b.Name, group), func() bool { return b.Transfer(r.ctx, group, b) == nil })
	}
}

func (r *run) formatLevel(b *Broker) uint64 { return r.describe(b).FormatLevel }

// describe returns the cluster as a broker sees it.
func (r *run) describe(b *Broker) (cluster apitypes.Cluster) {
	r.t.Helper()
	r.await(func() (err error) { // One request gives up after answerTime.
		cluster, err = b.view(r.ctx)
		return err
	})
	return cluster
}

func (b *Broker) view(ctx context.Context) (cluster apitypes.Cluster, err error) {
	err = b.get(ctx, "/api/cluster", &cluster)
	return cluster, err
}

// changeQueues declares a durable or transient queue at each broker, and publishes to it. It then
// deletes the queue through the next broker, with the conditions if-unused and if-empty.
func (r *run) changeQueues() {
	r.t.Helper()
	all := r.cluster.Brokers
	for i, b := range all {
		name := fmt.Sprintf("changed-%s-%d", b.Name, r.cluster.Timeline.now())
		r.must(r.withChannel(b, func(ch *amqp091.Channel) error {
			if _, err := ch.QueueDeclare(name, i != 0, false, false, false, nil); err != nil {
				return err
			}
			return r.publishConfirmed(ch, name, nil)
		}))
		next := all[(i+1)%len(all)]
		err := r.withChannel(next, func(ch *amqp091.Channel) error {
			_, err := ch.QueueDelete(name, true, true, false)
			return err
		})
		var refusal *amqp091.Error
		if !errors.As(err, &refusal) || refusal.Code != amqp091.PreconditionFailed {
			r.fail(fmt.Errorf("%s answered the deletion of the non-empty queue %s with %v, want 406", next.Name, name, err))
		}
		r.must(r.withChannel(next, func(ch *amqp091.Channel) error {
			m, ok, err := ch.Get(name, true)
			if err != nil || !ok || string(m.Body) != name {
				return fmt.Errorf(systemtest.BrokenPromise+"%s returned the body %q (found: %t, error: %v) from %s, want the queue's name", next.Name, m.Body, ok, err, name)
			}
			_, err = ch.QueueDelete(name, true, true, false)
			return err
		}))
	}
}

// withChannel runs f with a channel to b in confirm mode.
func (r *run) withChannel(b *Broker, f func(*amqp091.Channel) error) error {
	conn, err := amqp091.Dial(b.URL())
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	if err := ch.Confirm(false); err != nil {
		return err
	}
	return f(ch)
}
