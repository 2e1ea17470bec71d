package broker_test

import (
	"os"
	"path/filepath"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
)

// recoverWithoutOldSegments recovers a cluster from a broker whose stream "s" lacks the first two of its five
// segments. Each has one message. The function change gets the directory of the group's streams.
func recoverWithoutOldSegments(t *testing.T, change func(directory string)) bt.Client {
	c := startFormedCluster(t, 3)
	client := bt.NewClient(t, c.Brokers["b1"])
	client.Declare("s", amqp091.Table{"x-queue-type": "stream", "x-stream-max-segment-size-bytes": 1})
	for i := range 5 {
		client.PublishRange("s", i, i+1)
	}
	bt.Must(t, client.Qos(5, 0, false))
	deliveries, err := client.Consume("s", "", false, false, false, false, amqp091.Table{"x-stream-offset": 4})
	bt.Must(t, err)
	bt.Next(t, deliveries) // The broker's own replica has all segments now.
	c.Stop("b1", "b2", "b3")

	data := c.Configs["b1"].Data
	directory := streamfiles.Directory(data, bt.FirstGroup)
	oldest, _ := filepath.Glob(filepath.Join(directory, "*", "*0[01].*"))
	if len(oldest) != 6 {
		t.Fatalf("found the files %q, want two segments with their indexes and parity", oldest)
	}
	for _, path := range oldest {
		bt.Must(t, os.Remove(path))
	}
	change(directory)
	bt.Must(t, bt.OpenSurvivor(t, data).Begin(""))
	c.Start("b1")
	return bt.NewClient(t, c.Brokers["b1"])
}

// caughtUpTo leaves the file of an interrupted catch-up, in whose checkpoint the stream begins at an offset.
func caughtUpTo(t *testing.T, first string) func(directory string) {
	return func(directory string) {
		streams, err := os.ReadDir(directory)
		bt.Must(t, err)
		bt.Must(t, os.WriteFile(filepath.Join(directory, "catch-up"), []byte("1000000\n"+streams[0].Name()+" "+first), 0o600))
	}
}

func TestARecoveryForgetsTheSegmentsThatACatchUpHasRemoved(t *testing.T) {
	t.Parallel()
	client := recoverWithoutOldSegments(t, caughtUpTo(t, "2"))
	client.PublishRange("s", 5, 6)
	client.ExpectReady("s", 4)
	bt.Must(t, client.Qos(4, 0, false))
	deliveries, err := client.Consume("s", "", false, false, false, false, amqp091.Table{"x-stream-offset": "first"})
	bt.Must(t, err)
	for _, want := range []string{"2", "3", "4", "5"} {
		if got := string(bt.Next(t, deliveries).Body); got != want {
			t.Fatalf("the stream has %q, want %s", got, want)
		}
	}
}

// Readers must hear of such a loss, so the segments stay listed.
func TestARecoveryForgetsNoSegmentThatIsLostOtherwise(t *testing.T) {
	t.Parallel()
	recoverWithoutOldSegments(t, func(string) {}).ExpectReady("s", 5)
	recoverWithoutOldSegments(t, caughtUpTo(t, "1")).ExpectReady("s", 4)
}
