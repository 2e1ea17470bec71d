package streams

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// awaitGap waits until a broker shows exactly one gap, and returns it.
func awaitGap(t *testing.T, b *broker.Broker, name string) (gap apitypes.StreamGap) {
	t.Helper()
	wait.For(t, "a gap at "+name, func() bool {
		gaps := bt.Get[apitypes.Node](t, b, "nodes/"+name).Log.StreamGaps
		if len(gaps) == 1 {
			gap = gaps[0]
		}
		return len(gaps) == 1
	})
	return gap
}

// expectAllBut reads the messages 0…199, and expects the reader to skip the gap.
func expectAllBut(t *testing.T, b *broker.Broker, gap apitypes.StreamGap) {
	t.Helper()
	reader := readFrom(t, b, "first")
	reader.expect(0, int(gap.First)-1)
	reader.expect(int(gap.Last)+1, 199)
}

// expectErrorAt reads the messages 0…199. It expects an error at the gap, which must tell where to go on.
func expectErrorAt(t *testing.T, b *broker.Broker, gap apitypes.StreamGap) {
	t.Helper()
	connection := bt.Dial(t, b.AMQPAddr().String())
	closed := connection.NotifyClose(make(chan *amqp091.Error, 1))
	ch := bt.OpenChannel(t, connection)
	bt.Must(t, ch.Qos(1, 0, false)) // The client library drops the deliveries that it holds at the error.
	deliveries, err := ch.Consume("s", "", false, false, false, false, amqp091.Table{"x-stream-offset": "first"})
	bt.Must(t, err)
	for offset := range gap.First {
		d := bt.Next(t, deliveries)
		if string(d.Body) != fmt.Sprint(offset) {
			t.Fatalf("got %q, want message %d", d.Body, offset)
		}
		bt.Must(t, d.Ack(false))
	}
	var e *amqp091.Error
	wait.For(t, "the reader's error", func() bool {
		select {
		case e = <-closed:
		case d, more := <-deliveries:
			if more {
				t.Fatalf("BROKEN PROMISE: got %q, want no message after the gap", d.Body)
			}
		default:
		}
		return e != nil
	})
	if want := fmt.Sprint("read from offset ", gap.Last+1); e.Code != 541 || !strings.HasSuffix(e.Reason, want) {
		t.Fatalf("got %v, want the error 541 with %q", e, want)
	}
	readFrom(t, b, int(gap.Last+1)).expect(int(gap.Last+1), 199)
}

func TestABrokerThatReturnsCopiesAllButAGap(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	c := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.Groups = 1 })
	c.Stop("b3")
	fill(bt.NewClient(t, c.Brokers["b1"]))
	awaitEqualFiles(c, t, "b1", "b2")
	c.Stop("b1", "b2") // The checkpoints now hold the stream, and the logs don't.
	segment := func(name string) string { return files(t, c.Configs[name].Data, ".segment")[1] }
	good := bt.ValueOf[[]byte](t)(os.ReadFile(segment("b1")))
	flip(t, segment("b1"))
	flip(t, segment("b2"))
	c.Start(c.Names...)
	gap := awaitGap(t, c.Brokers["b3"], "b3")
	if gap.Queue != "s" || gap.Last-gap.First >= 5 {
		t.Fatalf("got %+v, want one chunk of the stream", gap)
	}
	_, metrics := bt.Fetch(t, bt.Guest, "GET", "http://"+c.Brokers["b3"].HTTPAddr().String()+"/metrics", "")
	if want := fmt.Sprintln("\nmirrormq_stream_missing_messages", gap.Last-gap.First+1); !strings.Contains(metrics, want) {
		t.Errorf("the metrics lack %q", want)
	}

	c.Stop("b1") // The group now needs the replica with the gap.
	publish(bt.NewClient(t, c.Brokers["b3"]), 200, 209)
	expectErrorAt(t, c.Brokers["b3"], gap)
	ctx, cancel := context.WithTimeout(t.Context(), wait.Patience)
	defer cancel()
	sdk, err := client.Dial(ctx, "amqp://"+c.Address("b3"), client.Config{})
	bt.Must(t, err)
	for _, err = range sdk.Read(ctx, "s", client.ReaderConfig{From: client.First()}) {
	}
	if client.KindOf(err) != client.KindStreamDamaged {
		t.Errorf("the SDK's reader has ended with %v, want the error at the gap", err)
	}
	bt.Must(t, sdk.Close(ctx))

	c.Stop("b3")
	bt.Must(t, os.WriteFile(segment("b1"), good, 0o600))
	c.Start("b1")
	c.Start("b3")
	awaitEqualFiles(c, t, "b1", "b3")
	readFrom(t, c.Brokers["b3"], "first").expect(0, 209)
}

func TestAReaderAtABrokerWithoutACopySkipsAGap(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 2, func(c *broker.Config) { c.Copies, c.Groups = 1, 1 })
	outsider, leader := c.Outsider(1), c.Leader(1)
	fill(bt.NewClient(t, c.Brokers[leader]))
	readFrom(t, c.Brokers[leader], 199).expect(199, 199)
	bt.Must(t, os.Remove(files(t, c.Configs[leader].Data, ".segment")[1]))
	c.Stop(leader)
	c.Start(leader)
	expectAllBut(t, c.Brokers[outsider], awaitGap(t, c.Brokers[leader], leader))
}

func gapsIn(t *testing.T, saved []byte) apitypes.StreamGaps {
	t.Helper()
	r := bt.ValueOf[*backupfile.Reader](t)(backupfile.NewReader(bytes.NewReader(saved)))
	return bt.ValueOf[*backupfile.Summary](t)(r.Summarize(func(uint64) {})).Gaps
}

func TestABackupSavesAllButAGapAndItsRestoreKeepsTheOffsets(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 2, func(c *broker.Config) { c.Copies, c.Groups = 1, 1 })
	outsider, leader := c.Brokers[c.Outsider(1)], c.Leader(1)
	publisher := bt.NewClient(t, c.Brokers[leader])
	fill(publisher)
	publisher.Declare("q", nil)
	publisher.PublishRange("q", 0, 3)
	readFrom(t, c.Brokers[leader], 199).expect(199, 199)
	bt.Must(t, os.Remove(files(t, c.Configs[leader].Data, ".segment")[1]))
	saved := bt.BackupOf(t, outsider, "?gaps=true")
	gap := awaitGap(t, c.Brokers[leader], leader)
	want := apitypes.StreamGaps{gap}
	if got := gapsIn(t, saved); !slices.Equal(got, want) {
		t.Fatalf("the backup has the gaps %v, want %v", got, want)
	}

	answer := bt.ValueOf[*http.Response](t)(http.Get("http://guest:guest@" + outsider.HTTPAddr().String() + "/api/backup"))
	defer answer.Body.Close()
	if text, err := io.ReadAll(answer.Body); err == nil || !bytes.Contains(text, []byte(gap.String())) {
		t.Fatalf("got %v without gaps=true, want a broken backup that names the gap", err)
	}

	data := t.TempDir()
	to := bt.StartIn(t, data)
	restored := bt.Decode[apitypes.Restored](t, bt.RestoreTo(t, to, "", saved, 200))
	if n := 203 - (gap.Last - gap.First + 1); restored.Messages != n || !slices.Equal(restored.Gaps, want) {
		t.Fatalf("got %+v, want %d messages and the gaps %v", restored, n, want)
	}
	expectAllBut(t, to, gap)
	if got := gapsIn(t, bt.BackupOf(t, to, "?gaps=true")); !slices.Equal(got, want) {
		t.Fatalf("a backup of the restored stream has the gaps %v, want %v", got, want)
	}
	bt.StopBroker(t, to)
	if r := verify(t, data); len(r.Damaged) > 0 {
		t.Errorf("got %v, want files that can be copied", r.Damaged)
	}
}

func TestTheOnlyGoodChunkOutlivesTheRemovalOfItsBroker(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	c := damagedButAtB3(t)
	c.Start("b1", "b2")
	c.Join("b4")
	c.Eventually("b4 to be active", func() bool { return c.Member("b1", "b4").State == "active" }) // So b3 gets a successor.
	c.Post("b1", "remove", apitypes.Member{Broker: "b3"}, 200)
	// The failed fetches of b4 make b1 check its own replica.
	awaitGap(t, c.Brokers["b1"], "b1")
	if c.IsRemoved("b3", "b1") || !slices.Contains(c.Group("b1", 1).Members, "b3") {
		t.Fatal("BROKEN PROMISE: the group has dropped the only good replica of a chunk")
	}
	c.Start("b3")
	c.AwaitRemoval("b3")
	readFrom(t, c.Brokers["b4"], "first").expect(0, 199)
}

// damagedButAtB3 returns a stopped cluster of three, in which only b3 has one of the stream's chunks.
func damagedButAtB3(t *testing.T) *bt.Cluster {
	t.Helper()
	c := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.Groups = 1 })
	fill(bt.NewClient(t, c.Brokers["b1"]))
	awaitEqualFiles(c, t, c.Names...)
	c.Stop(c.Names...)
	for _, name := range []string{"b1", "b2"} {
		flip(t, files(t, c.Configs[name].Data, ".segment")[1])
	}
	return c
}

func TestTheOnlyGoodChunkOutlivesFewerCopies(t *testing.T) {
	t.Parallel()
	c := damagedButAtB3(t)
	c.Start(c.Names...)
	c.Post("b1", "settings", apitypes.ClusterSettings{Replicas: 1}, 200)
	c.AwaitReplicas(1)
	if c.HasReplica("b3", 1) {
		t.Fatal("b3 has kept its replica, so the test proves nothing")
	}
	readFrom(t, c.Brokers["b3"], "first").expect(0, 199)
}

func TestTheOnlyGoodChunkOutlivesARemovalWithoutASuccessor(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	c := damagedButAtB3(t)
	c.Start("b1", "b2")
	c.Post("b1", "remove", apitypes.Member{Broker: "b3"}, 200)
	c.Eventually("a gap, or the removal", func() bool {
		if c.IsRemoved("b3", "b1") {
			t.Fatal("BROKEN PROMISE: the group has dropped the only good replica of a chunk")
		}
		leader := c.Leader(1)
		return len(bt.Get[apitypes.Node](t, c.Brokers[leader], "nodes/"+leader).Log.StreamGaps) > 0
	})
	c.Start("b3")
	c.AwaitRemoval("b3")
	readFrom(t, c.Brokers["b1"], "first").expect(0, 199)
}
