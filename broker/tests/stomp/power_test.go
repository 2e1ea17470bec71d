package stomp

import (
	"context"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
	"github.com/mirrormq/mirrormq/internal/testsupport/stomptest"
)

// startOn starts a broker on a disk in memory that is going to fail.
func startOn(t *testing.T, disk *memdisk.Disk) served {
	t.Helper()
	config := broker.Config{Name: "b1", Data: "/data", AMQP: "-", HTTP: "-", Machine: broker.Machine{Files: disk.Mount()}}
	listen(&config)
	b, err := broker.Start(t.Context(), config)
	bt.Must(t, err)
	s := served{b, t}
	t.Cleanup(s.stopFailed)
	return s
}

func (b served) stopFailed() {
	ctx, cancel := context.WithTimeout(context.Background(), bt.Timeout)
	defer cancel()
	_ = b.Stop(ctx) // The last checkpoints fail.
}

func TestNoReceiptComesForATransactionThatIsNotStored(t *testing.T) {
	for name, c := range map[string]struct{ frame, commit string }{
		"SEND asks":           {"SEND destination:/queue/q receipt:r", "COMMIT"},
		"COMMIT of ACK asks":  {"ACK", "COMMIT receipt:r"},
		"COMMIT of SEND asks": {"SEND destination:/queue/q", "COMMIT receipt:r"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			disk := memdisk.New(1)
			b := startOn(t, disk)
			client := b.login()
			fill(client, "1")
			client.Do("SUBSCRIBE id:s destination:/queue/q ack:client prefetch-count:1")
			id := idOf(client.Expect("MESSAGE"))
			fill(client, "2") // Now the delivery has nothing left to write.
			client.Send("BEGIN transaction:t")
			client.Send(c.frame + " transaction:t" + id)
			client.ExpectSilence()

			disk.After(1, disk.LosePower)
			_ = client.Write(stomptest.Text(c.commit + " transaction:t")) // Another write to the disk may have come first.
			<-b.Failed()
			b.stopFailed()
			for f, err := client.Read(); err == nil; f, err = client.Read() {
				if f.Command == "RECEIPT" {
					t.Fatal(bt.BrokenPromise + "got a receipt, although the disk has stored nothing of the transaction")
				}
			}
		})
	}
}
