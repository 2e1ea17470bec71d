package damage

import (
	"bytes"
	"fmt"
	"os"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// sectorAndByte zeroes 4 KiB, and changes a byte in another entry. The two places share no column of the parity.
func sectorAndByte(b []byte) {
	clear(b[:4096])
	b[5*8192+6000] ^= 0x5a
}

func TestAZeroedSectorCostsNoMessage(t *testing.T) {
	for name, meet := range moments {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, _ := meet(t, withParity(t, sectorAndByte))
			expectQueue(t, b, allBut())
		})
	}
}

func TestKilledBrokersThatAreDamagedInOnePlaceLoseNothing(t *testing.T) {
	c := killedCluster(t)
	for _, name := range c.Names {
		spoilWithParity(t, c.Configs[name].Data, inLog, 60, zeroSector)
	}
	c.Start(c.Names...)
	expectQueue(t, c.Brokers["b1"], allBut())
}

// The large damage takes the end of one entry, a whole one, and the beginning of a third. No column can restore any of it.
const firstHit, lastHit = 60, 160

// expectOnlyHitLost consumes "q", and returns how many messages are missing. Each must share a sector with the damage.
func expectOnlyHitLost(t *testing.T, b *broker.Broker) (lost int) {
	t.Helper()
	lost = readAllButHit(t, b, nil)
	bt.AwaitEmpty(t, b, "q")
	return lost
}

func readAllButHit(t *testing.T, b *broker.Broker, arguments amqp091.Table) (lost int) {
	t.Helper()
	const neighbours = 2 // that can reach into the same sector
	c := bt.NewClient(t, b)
	bt.Must(t, c.Qos(10, 0, false))
	deliveries, err := c.Consume("q", "", false, false, false, false, arguments)
	bt.Must(t, err)
	for i := 0; i < total; i++ {
		d := bt.Next(t, deliveries)
		for ; !bytes.Equal(d.Body, body(i)); i++ {
			if i < firstHit-neighbours || i > lastHit+neighbours {
				t.Fatalf(bt.BrokenPromise+"got %.20q, want message %d", d.Body, i)
			}
			lost++
		}
		bt.Must(t, d.Ack(false))
	}
	bt.Must(t, c.Close())
	return lost
}

func TestLargeDamageCostsOnlyTheMessagesInItsSectors(t *testing.T) {
	for name, start := range map[string]func(*testing.T) (*broker.Broker, string){
		"below the checkpoint": func(t *testing.T) (*broker.Broker, string) {
			data := stoppedWith(t, nil)
			return bt.StartIn(t, data), data
		},
		"above the checkpoint": func(t *testing.T) (*broker.Broker, string) {
			running := t.TempDir()
			fill(t, bt.StartIn(t, running), nil)
			data := bt.CrashCopy(t, running)
			return bt.StartIn(t, data), data
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, data := start(t)
			spoilWithParity(t, data, inLog, firstHit, zeroMessages(lastHit))
			saved := bt.BackupOf(t, b, "")
			bt.StopBroker(t, b)

			b = bt.StartIn(t, data)
			lost := expectOnlyHitLost(t, b)
			expectNamed(t, b, lost)
			if left := summaryOf(t, saved).Damaged; len(left) != 1 || int(left[0].Messages) != lost {
				t.Errorf("the backup names %+v, want the %d lost messages", left, lost)
			}
			to := bt.StartIn(t, t.TempDir())
			bt.RestoreTo(t, to, "", saved, 200)
			if n := expectOnlyHitLost(t, to); n != lost {
				t.Errorf("the backup lacks %d messages, want %d", n, lost)
			}
		})
	}
}

func TestLargeDamageToAllReplicasCostsOnlyTheMessagesInItsSectors(t *testing.T) {
	c := stoppedCluster(t, 3, 3)
	for _, name := range c.Names {
		spoilWithParity(t, c.Configs[name].Data, inLog, firstHit, zeroMessages(lastHit))
	}
	c.Start(c.Names...)
	leader := c.Leader(1)
	lost := expectOnlyHitLost(t, c.Brokers[c.Others(leader)[0]])
	awaitSetAside(t, c.Brokers[leader], lost)
}

var asStream, fromFirst = amqp091.Table{"x-queue-type": "stream"}, amqp091.Table{"x-stream-offset": "first"}

func TestLargeDamageAfterAKillCostsOnlyTheMessagesInItsSectors(t *testing.T) {
	for name, c := range map[string]struct{ declare, consume amqp091.Table }{"a queue": {}, "a stream": {asStream, fromFirst}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			running := t.TempDir()
			fill(t, bt.StartIn(t, running), c.declare)
			data := bt.CrashCopy(t, running)
			spoilWithParity(t, data, inLog, firstHit, zeroMessages(lastHit))
			b := bt.StartIn(t, data)
			again := bt.CrashCopy(t, data)
			first, second := readAllButHit(t, b, c.consume), readAllButHit(t, bt.StartIn(t, again), c.consume)
			if first != second {
				t.Errorf("%d messages are lost, but %d after another kill", first, second)
			}
			expectNamed(t, b, first)
			awaitShown(t, b, first, false)
		})
	}
}

// expectNamed demands notes with exact counts of the messages of "q", and a row for each of those.
func expectNamed(t *testing.T, b *broker.Broker, lost int) {
	t.Helper()
	named := 0
	for _, note := range bt.Get[apitypes.Node](t, b, "nodes/b1").Log.SetAside {
		if note.Queue != "q" || note.AtLeast {
			t.Fatalf("the broker names %+v, want an exact count of q", note)
		}
		named += int(note.Messages)
		list := bt.ValueOf[[]byte](t)(os.ReadFile(fmt.Sprintf("%s.%d.csv", note.File, bt.GroupOf(t, b, "q"))))
		if n := bytes.Count(list, []byte("\n/,q,")); n != int(note.Messages) {
			t.Errorf("the list beside %s has %d messages, want %d", note.File, n, note.Messages)
		}
	}
	if named != lost {
		t.Errorf("the broker names %d messages, want the %d lost ones", named, lost)
	}
}

func awaitShown(t *testing.T, b *broker.Broker, damaged int, atLeast bool) {
	t.Helper()
	wait.For(t, fmt.Sprintf("q to count %d damaged messages (a lower bound: %t)", damaged, atLeast), func() bool {
		q := bt.Get[apitypes.Queue](t, b, "queues/%2f/q")
		return int(q.Removed[figures.Damaged]) == damaged && q.DamagedAtLeast == atLeast
	})
}

func TestWithoutParityACountAfterAKillIsALowerBound(t *testing.T) {
	t.Parallel()
	running := t.TempDir()
	fill(t, bt.StartIn(t, running), nil)
	data := bt.CrashCopy(t, running)
	spoil(t, data, inLog, firstHit, zeroSector)
	awaitShown(t, bt.StartIn(t, data), 0, true)
}

// spoilOneEntry harms each broker in another third of the messages 50 to 99. Other damage nearby defeats the parity.
func spoilOneEntry(t *testing.T, c *bt.Cluster, pattern string) {
	for i, name := range c.Names {
		spoilWithParity(t, c.Configs[name].Data, pattern, 52+16*i, func(b []byte) {
			clear(b[:2048])
			clear(b[4*8192:][:2048])
		})
	}
}

func TestReplicasThatAreDamagedInOneEntryJoinTheirSoundParts(t *testing.T) {
	for name, prepare := range map[string]func(*testing.T) *bt.Cluster{
		"stopped": func(t *testing.T) *bt.Cluster { return stoppedCluster(t, 3, 3) },
		"killed":  func(t *testing.T) *bt.Cluster { return killedCluster(t) },
	} {
		t.Run(name, func(t *testing.T) {
			c := prepare(t)
			spoilOneEntry(t, c, inLog)
			c.Start(c.Names...)
			expectQueue(t, c.Brokers["b1"], allBut())
		})
	}
}

func TestReplicasThatAreDamagedInOneChunkJoinTheirSoundParts(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.Groups = 1 })
	fill(t, c.Brokers["b1"], amqp091.Table{"x-queue-type": "stream", "x-ack-quorum": "all"})
	for _, name := range c.Names { // Each replica must have written its files.
		expect(t, c.Brokers[name], "q", amqp091.Table{"x-stream-offset": total - 1}, []int{total - 1})
	}
	c.Stop(c.Names...)
	spoilOneEntry(t, c, inStream)
	c.Start(c.Names...)
	c.AwaitReplicas(3)
	expect(t, c.Brokers["b1"], "q", fromFirst, allBut())
}

func TestLargeDamageInAStreamCostsOnlyTheMessagesInItsSectors(t *testing.T) {
	t.Parallel()
	data := stoppedWith(t, asStream)
	spoilWithParity(t, data, inStream, firstHit, zeroMessages(lastHit))
	b := bt.StartIn(t, data)
	lost := readAllButHit(t, b, fromFirst)
	if named := bt.Get[apitypes.Node](t, b, "nodes/b1").Log.StreamMissing; int(named) != lost {
		t.Errorf("the broker names %d messages, want the %d lost ones", named, lost)
	}
	awaitShown(t, b, lost, false)
	to := bt.StartIn(t, t.TempDir())
	bt.RestoreTo(t, to, "", bt.BackupOf(t, b, "?gaps=true"), 200)
	if n := readAllButHit(t, to, fromFirst); n != lost {
		t.Errorf("the backup lacks %d messages, want %d", n, lost)
	}
}

func TestLargeDamageToAllKilledBrokersCostsOnlyTheMessagesInItsSectors(t *testing.T) {
	c := killedCluster(t)
	spoilWithParity(t, c.Configs["b1"].Data, inLog, firstHit, zeroMessages(lastHit))
	bt.Must(t, bt.OpenSurvivor(t, c.Configs["b1"].Data).Begin(""))
	c.Start("b1")
	expectOnlyHitLost(t, c.Brokers["b1"])
}
