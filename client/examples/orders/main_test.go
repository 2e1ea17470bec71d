package main

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"testing"

	"github.com/mirrormq/mirrormq/client"
	"github.com/mirrormq/mirrormq/client/mirrormqtest"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	_ "github.com/mirrormq/mirrormq/internal/testsupport/isolate"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestEachOrderIsBilledOnceWhileLeadersDie(t *testing.T) {
	cluster, box := mirrormqtest.StartCluster(t), outbox(t.TempDir())
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	config := client.Config{Logger: slog.New(slog.NewTextHandler(t.Output(), nil))}
	go func() { ended <- client.Run(ctx, cluster.URL(), config, box.serve) }()
	defer func() {
		stop()
		if err := <-ended; err != nil {
			t.Errorf("the service ended with %v, want nil", err)
		}
	}()

	wantBilled, wantDead := map[string]string{}, map[string]bool{}
	order := func() {
		for range 10 {
			id := fmt.Sprint(len(wantDead))
			testsupport.Must(t, box.add(id+"a", "tea"))
			testsupport.Must(t, box.add(id+"b", "cake"))
			testsupport.Must(t, box.add(id+"c", "coffee"))
			wantBilled[id+"a"], wantBilled[id+"b"], wantDead[id+"c"] = "300", "450", true
		}
	}
	awaitOutbox := func(atMost int) {
		wait.For(t, "the relay", func() bool {
			paths, err := box.waiting()
			return err == nil && len(paths) <= atMost
		})
	}
	order()
	awaitOutbox(0) // The service has started.
	for _, queue := range []string{"orders", "ledger"} {
		leader := cluster.Leader(queue)
		order()
		awaitOutbox(20) // Orders are on their way.
		leader.Kill()
		order()
		awaitOutbox(0)
		leader.Restart()
	}
	testsupport.Must(t, box.add("0a", "tea")) // A relay that has crashed sends an order again.
	awaitOutbox(0)
	cluster.WaitIdle("orders")

	c, err := client.Dial(ctx, cluster.URL(), client.Config{})
	testsupport.Must(t, err)
	defer c.Close(context.Background())
	billed, dead := map[string]string{}, map[string]bool{}
	for r, err := range c.Read(ctx, "ledger", client.ReaderConfig{From: client.First(), UntilEnd: true}) {
		testsupport.Must(t, err)
		billed[r.MessageID] += string(r.Body) // A second bill would show.
	}
	for d, err := range c.Deliveries(ctx, "orders.dead", client.ConsumerConfig{UntilEmpty: true}) {
		testsupport.Must(t, err)
		testsupport.Must(t, d.Ack())
		dead[d.MessageID] = true
	}
	if !maps.Equal(billed, wantBilled) || !maps.Equal(dead, wantDead) {
		t.Errorf("billed %v, and rejected %v\nwant %v, and %v", billed, dead, wantBilled, wantDead)
	}
}
