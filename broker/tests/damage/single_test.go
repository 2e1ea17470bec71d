package damage

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// moments are the ways in which a single broker can meet damage. Each returns a running broker, and its directory.
var moments = map[string]func(t *testing.T, damage func(data string)) (*broker.Broker, string){
	"while it runs": func(t *testing.T, damage func(string)) (*broker.Broker, string) {
		data := stoppedWith(t, nil) // After a restart, no message is in memory.
		b := bt.StartIn(t, data)
		damage(data)
		return b, data
	},
	"after a stop": func(t *testing.T, damage func(string)) (*broker.Broker, string) {
		data := stoppedWith(t, nil)
		damage(data)
		return bt.StartIn(t, data), data
	},
	"above the checkpoint, in a sealed segment": func(t *testing.T, damage func(string)) (*broker.Broker, string) {
		data := stoppedWith(t, nil)
		dropCheckpoints(t, data)
		damage(data)
		return bt.StartIn(t, data), data
	},
	"after a kill": func(t *testing.T, damage func(string)) (*broker.Broker, string) {
		running := t.TempDir()
		fill(t, bt.StartIn(t, running), nil)
		data := bt.CrashCopy(t, running)
		damage(data)
		return bt.StartIn(t, data), data
	},
}

// withoutParity and withParity harm message 60.
func withoutParity(t *testing.T, h harm) func(string) {
	return func(data string) { spoil(t, data, inLog, 60, h) }
}

func withParity(t *testing.T, h harm) func(string) {
	return func(data string) { spoilWithParity(t, data, inLog, 60, h) }
}

func summaryOf(t *testing.T, saved []byte) *backupfile.Summary {
	r := bt.ValueOf[*backupfile.Reader](t)(backupfile.NewReader(bytes.NewReader(saved)))
	return bt.ValueOf[*backupfile.Summary](t)(r.Summarize(func(uint64) {}))
}

func TestAFlippedBitCostsNoMessage(t *testing.T) {
	for name, meet := range moments {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, _ := meet(t, withoutParity(t, flipBit))
			if n := summaryOf(t, bt.BackupOf(t, b, "")).Messages; n != total {
				t.Errorf("the backup has %d messages, want %d", n, total)
			}
			expectQueue(t, b, allBut())
		})
	}
}

func TestGarbageThatLooksLikeAFlippedBitIsNeverDelivered(t *testing.T) {
	for name, meet := range moments {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, _ := meet(t, withoutParity(t, disguised(crc32.Castagnoli)))
			expectQueue(t, b, allBut(60))
		})
	}
}

func TestWithoutParityAZeroedSectorCostsOnlyItsEntry(t *testing.T) {
	for name, meet := range moments {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, data := meet(t, withoutParity(t, zeroSector))
			expect(t, b, "q", nil, allBut(60)[:100])
			bt.StopBroker(t, b)
			b = bt.StartIn(t, data)
			expectQueue(t, b, allBut(60)[100:])
			wait.For(t, "the damage to need attention, also after a restart", func() bool {
				return strings.Contains(bt.Request(t, b, bt.Guest, "GET", "attention", "", 200), `"damaged"`)
			})
		})
	}
}

type node struct {
	Log struct {
		SetAside []struct {
			Queue, File string
			Messages    int
		} `json:"set_aside"`
	}
}

func TestDamagedMessagesAreCountedNamedAndKept(t *testing.T) {
	t.Parallel()
	b, _ := moments["while it runs"](t, withoutParity(t, zeroSector))
	c := bt.NewClient(t, b)
	for _, i := range allBut(60)[:batch+2] { // No answer may say that the queue is empty.
		d, ok, err := c.Get("q", true)
		if !ok || !bytes.Equal(d.Body, body(i)) {
			t.Fatalf("got %.20q (error: %v), want message %d", d.Body, err, i)
		}
	}
	awaitSetAside(t, b, batch)
	notes := bt.Get[node](t, b, "nodes/b1").Log.SetAside
	if len(notes) != 1 || notes[0].Queue != "q" || notes[0].Messages != batch {
		t.Fatalf("the broker names %+v, want %d messages of q", notes, batch)
	}
	if kept := bt.ValueOf[[]byte](t)(os.ReadFile(notes[0].File)); !bytes.Contains(kept, body(59)) {
		t.Errorf("%s lacks the sound neighbour of the damaged message", notes[0].File)
	}
	bt.Must(t, os.Remove(notes[0].File))
	if notes = bt.Get[node](t, b, "nodes/b1").Log.SetAside; len(notes) > 0 {
		t.Errorf("the broker names %+v after the file was deleted, want nothing", notes)
	}
}

func TestABackupSavesAllThatIsSound(t *testing.T) {
	t.Parallel()
	b, _ := moments["while it runs"](t, withoutParity(t, zeroSector))
	saved := bt.BackupOf(t, b, "")
	if left := summaryOf(t, saved).Damaged; len(left) != 1 || left[0].Name != "q" || left[0].Messages != batch {
		t.Errorf("the backup says that it lacks %+v, want %d messages of q", left, batch)
	}
	to := bt.StartIn(t, t.TempDir())
	bt.RestoreTo(t, to, "", saved, 200)
	expectQueue(t, to, allBut(60))
}

func TestAPeekAndAMoveOfMessagesGoOnBehindDamage(t *testing.T) {
	t.Parallel()
	data := stoppedWith(t, nil)
	b := bt.StartIn(t, data)
	spoil(t, data, inLog, 10, zeroSector)
	spoil(t, data, inLog, 560, zeroSector)
	peeked := bt.Request(t, b, bt.Guest, "POST", "queues/%2F/q/get", `{"count":1,"ackmode":"ack_requeue_true","encoding":"auto"}`, 200)
	if !strings.Contains(peeked, "message 0050") {
		t.Errorf("the peek shows %s, want the first sound message", peeked)
	}
	bt.NewClient(t, b).Declare("other", nil)
	bt.MoveAll(t, b, "q", "other")
	expect(t, b, "other", nil, allBut(10, 560))
}

// The lost entry has given ids to its messages, so the later acks name other ids than a replay gives out.
func TestAnAckAfterALostEntryRemovesNoOtherMessage(t *testing.T) {
	t.Parallel()
	running := t.TempDir()
	b := bt.StartIn(t, running)
	fill(t, b, nil)
	expect(t, b, "q", nil, allBut()[:3*batch])
	publish(t, b, total, total+batch) // The acks are on disk before this commit.
	data := bt.CrashCopy(t, running)
	spoil(t, data, inLog, 60, zeroSector)
	// The acks before the damage count. The third batch comes again.
	expect(t, bt.StartIn(t, data), "q", nil, allBut(0, 60))
}

func TestAStreamWithoutParityLosesOnlyTheDamagedChunk(t *testing.T) {
	t.Parallel()
	data := stoppedWith(t, amqp091.Table{"x-queue-type": "stream"})
	spoil(t, data, inStream, 60, zeroSector)
	expect(t, bt.StartIn(t, data), "q", amqp091.Table{"x-stream-offset": "first"}, allBut(60))
}

func TestAQueueMovesWithoutItsDamagedMessages(t *testing.T) {
	t.Parallel()
	b, _ := moments["while it runs"](t, withoutParity(t, zeroSector))
	other := 3 - bt.GroupOf(t, b, "q") // The broker has the groups 1 and 2.
	bt.Request(t, b, bt.Guest, "POST", "cluster/move", fmt.Sprintf(`{"vhost": "/", "queue": "q", "group": %d}`, other), 200)
	wait.For(t, "the move", func() bool { return bt.GroupOf(t, b, "q") == other })
	expectQueue(t, b, allBut(60))
}

func TestAStreamThatWasDeletedAfterTheCheckpointIsNotMissed(t *testing.T) {
	t.Parallel()
	running := stoppedWith(t, amqp091.Table{"x-queue-type": "stream"})
	bt.Request(t, bt.StartIn(t, running), bt.Guest, "DELETE", "queues/%2F/q", "", 204)
	wait.For(t, "the stream's files to go", func() bool {
		return len(bt.ValueOf[[]string](t)(filepath.Glob(filepath.Join(running, "streams", "*", "[0-9a-f]*")))) == 0
	})
	if bt.HasQueue(t, bt.StartIn(t, bt.CrashCopy(t, running)), "q") {
		t.Error("the stream is back, want it deleted")
	}
}

func TestSmallDamageInAStreamCostsNoMessage(t *testing.T) {
	for name, h := range map[string]harm{"flipped bit": flipBit, "zeroed sectors and a byte": sectorAndByte, "garbage": disguised(crc32.IEEE)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			data := stoppedWith(t, amqp091.Table{"x-queue-type": "stream"})
			spoilWithParity(t, data, inStream, 60, h)
			expect(t, bt.StartIn(t, data), "q", amqp091.Table{"x-stream-offset": "first"}, allBut())
		})
	}
}

func TestABackupRestoresAStreamsZeroedSector(t *testing.T) {
	t.Parallel()
	data := stoppedWith(t, amqp091.Table{"x-queue-type": "stream"})
	spoilWithParity(t, data, inStream, 60, zeroSector)
	saved, to := bt.BackupOf(t, bt.StartIn(t, data), ""), bt.StartIn(t, t.TempDir())
	bt.RestoreTo(t, to, "", saved, 200)
	expect(t, to, "q", amqp091.Table{"x-stream-offset": "first"}, allBut())
}

func TestABackupNamesEarlierLosses(t *testing.T) {
	t.Parallel()
	b, _ := moments["while it runs"](t, withoutParity(t, zeroSector))
	expectQueue(t, b, allBut(60))
	bt.NewClient(t, b).Declare("other", nil)
	answer := bt.ValueOf[*http.Response](t)(http.Get("http://guest:guest@" + b.HTTPAddr().String() + "/api/backup"))
	defer answer.Body.Close()
	testsupport.ExpectText(t, "the header", answer.Header.Get("X-Set-Aside"), `queue "q" in vhost "/" has lost 50 of its messages`)
	s := summaryOf(t, bt.ValueOf[[]byte](t)(io.ReadAll(answer.Body)))
	if s.IsComplete() || len(s.SetAside) != 1 || s.SetAside[0].Messages != batch {
		t.Errorf("the backup names %+v, want %d messages of q", s.SetAside, batch)
	}
	if s = summaryOf(t, bt.BackupOf(t, b, "?vhost=%2F&queue=other")); !s.IsComplete() {
		t.Errorf("the backup of another queue names %+v, want nothing", s.SetAside)
	}
}
