package streams

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// fill gives a new stream the messages 0…199, in several segments of several chunks.
func fill(c bt.Client) {
	c.T.Helper()
	declare(c, "x-stream-max-segment-size-bytes", smallSegments)
	for i := 0; i < 200; i += 5 {
		publish(c, i, i+4)
	}
}

// awaitEqualFiles waits until the brokers have the same files with the same bytes.
func awaitEqualFiles(c *bt.Cluster, t *testing.T, names ...string) {
	t.Helper()
	all := func(name string) (content []byte) {
		for _, path := range files(t, c.Configs[name].Data, "") {
			b, _ := os.ReadFile(path)
			content = append(append(content, filepath.Base(path)...), b...)
		}
		return content
	}
	wait.Until(t, "equal files", func() error {
		for _, name := range names[1:] {
			if first := all(names[0]); len(first) == 0 || !bytes.Equal(first, all(name)) {
				return fmt.Errorf("%s and %s differ", names[0], name)
			}
		}
		return nil
	})
}

func TestTheLogRewritesWhatAPowerCutTakes(t *testing.T) {
	b, c, data := start(t)
	fill(c)
	bt.StopBroker(t, b)
	synced := len(files(t, data, ".segment"))
	c = bt.NewClient(t, bt.StartIn(t, data))
	publish(c, 200, 399)
	wait.For(t, "new files", func() bool { return len(files(t, data, ".index")) > synced+1 })
	crashed := bt.CrashCopy(t, data)
	bt.Must(t, os.WriteFile(files(t, crashed, ".segment")[synced], []byte("torn"), 0o600))
	bt.Must(t, os.Remove(files(t, crashed, ".index")[synced+1]))
	b = bt.StartIn(t, crashed)
	readFrom(t, b, "first").expect(0, 399)
	readFrom(t, b, 333).expect(333, 399)
}

func TestALoneBrokerRebuildsAnIndexButServesNoDamagedChunk(t *testing.T) {
	b, c, data := start(t)
	fill(c)
	readFrom(t, b, 199).expect(199, 199)
	for _, path := range files(t, data, ".index") {
		flip(t, path)
	}
	readFrom(t, b, 17).expect(17, 199)
	bt.StopBroker(t, b)
	flip(t, files(t, data, ".segment")[0])
	b = bt.StartIn(t, data)
	reader := read(t, b, 200, amqp091.Table{"x-stream-offset": "first"}) // It reaches the damage without an ack.
	gap := awaitGap(t, b, "b1")
	if gap.Last-gap.First >= 5 {
		t.Fatalf("got %+v, want one chunk of the stream", gap)
	}
	reader.expect(0, int(gap.First)-1)
	reader.expect(int(gap.Last)+1, 199)
}

func TestAFlippedBitIsRepairedFromAnotherCopy(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3)
	fill(bt.NewClient(t, c.Brokers["b1"]))
	awaitEqualFiles(c, t, c.Names...)
	segments := files(t, c.Configs["b2"].Data, ".segment")
	flip(t, segments[1])
	bt.Must(t, os.Remove(segments[3]))
	readFrom(t, c.Brokers["b2"], "first").expect(0, 199)
	awaitEqualFiles(c, t, c.Names...)
}

func TestReadersOutliveTheLeaderWithOrWithoutACopy(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 4, func(c *broker.Config) { c.Copies = 3 })
	outsider, leader := c.Outsider(1), c.Leader(1)
	publisher := bt.NewClient(t, c.Brokers[outsider])
	fill(publisher)
	var readers []reader
	for _, name := range c.Others(leader) {
		readers = append(readers, readFrom(t, c.Brokers[name], 3))
		readers[len(readers)-1].expect(3, 50)
	}
	c.Stop(leader)
	publish(publisher, 200, 299)
	for _, r := range readers {
		r.expect(51, 299)
	}
	c.Start(leader)
	awaitEqualFiles(c, t, c.Others(outsider)...)
}

func TestANewMirrorGetsTheSegments(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3)
	fill(bt.NewClient(t, c.Brokers["b1"]))
	c.Stop(c.Names...) // The checkpoints now hold the stream, and the logs don't.
	c.Start(c.Names...)
	c.Join("b4")
	c.Remove("b3")
	c.AwaitRemoval("b3")
	publish(bt.NewClient(t, c.Brokers["b4"]), 200, 209)
	awaitEqualFiles(c, t, "b1", "b2", "b4")
	readFrom(t, c.Brokers["b4"], "first").expect(0, 209)
}

func TestASurvivorKeepsTheMessagesThatOnlyItsLogHas(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3)
	fill(bt.NewClient(t, c.Brokers["b1"]))
	readFrom(t, c.Brokers["b1"], 199).expect(199, 199)
	config := c.Configs["b1"]
	config.Data = bt.CrashCopy(t, config.Data)
	c.Stop(c.Names...)
	bt.Must(t, os.RemoveAll(filepath.Join(config.Data, "streams"))) // No checkpoint has synced these files.
	if _, err := broker.OpenSurvivor(config.Data, ""); !errors.Is(err, broker.ErrStreamsMissing) {
		t.Fatalf("a recovery without the streams' folder returned %v, want ErrStreamsMissing", err)
	}
	bt.Must(t, os.WriteFile(filepath.Join(config.Data, broker.LostStreamsFile), nil, 0o600))
	bt.Must(t, bt.OpenSurvivor(t, config.Data).Begin(""))
	c.Configs["b1"] = config
	c.Start("b1")
	publish(bt.NewClient(t, c.Brokers["b1"]), 200, 209)
	r := readFrom(t, c.Brokers["b1"], "first")
	r.expect(0, 199)
	r.expectBodies(200, 209)
}
