package bus

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	mirrormq "github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/world"
	"github.com/mirrormq/mirrormq/internal/testsupport/memdisk"
)

const secret = "the secret of this cluster"

// startWhole starts a whole broker on a machine in memory, and waits until it is ready. Its syncs take time.
func (r *rig) startWhole(name string, join ...string) *world.Process {
	var ready atomic.Bool
	disk := memdisk.New(1)
	disk.SetSyncTime(func() time.Duration { return 3 * time.Millisecond })
	process := r.Start(hostOf(name), func(p *world.Process) {
		config := mirrormq.Config{
			Name: name, Data: "/data", AMQP: hostOf(name) + ":5672", HTTP: hostOf(name) + ":15672", MemoryLimit: 1 << 40,
			PublishTimeout: time.Second, Machine: mirrormq.Machine{Files: disk.Mount(), Network: p, Bus: r.bus.For(p)},
		}
		if len(join) > 0 {
			config.Join = join
			config.Backbone = addressOf(name)
			config.ClusterSecret = secret
		}
		b, err := mirrormq.Start(p.Context(), config)
		if err != nil {
			r.t.Error(err)
			return
		}
		ready.Store(true)
		<-p.Context().Done()
		stopping, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		_ = b.Stop(stopping) // The broker has lost its sockets already.
	})
	r.await(name+" to be ready", ready.Load)
	return process
}

// awaitHTTP repeats a request until it succeeds, and its answer has a text.
func (r *rig) awaitHTTP(name, method, path, body, want string) {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return r.Outside().Dial(ctx, address) }
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	r.await(method+" "+path+" to answer "+want, func() bool {
		<-time.After(200 * time.Millisecond)
		request, _ := http.NewRequest(method, "http://guest:guest@"+hostOf(name)+":15672"+path, strings.NewReader(body))
		request.Header.Set("Content-Type", "application/json")
		response, err := client.Do(request)
		if err != nil {
			r.t.Fatal(err)
		}
		defer response.Body.Close()
		answer, _ := io.ReadAll(response.Body)
		r.t.Logf("%s %s: %s %.300s", method, path, response.Status, answer)
		return response.StatusCode < 300 && strings.Contains(string(answer), want)
	})
}

func TestWholeBrokersJoinAndRunAShovelWithoutRealSockets(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		r := &rig{World: w, t: t, bus: New(w)}
		r.startWhole("b1")
		r.awaitHTTP("b1", "POST", "/api/cluster/open", `{"backbone":"`+addressOf("b1")+`","cluster_secret":"`+secret+`"}`, "")
		r.startWhole("b2", addressOf("b1"))
		r.startWhole("b3", addressOf("b2"))
		r.awaitHTTP("b2", "PUT", "/api/parameters/shovel/%2F/s", `{"value":{
			"src-uri":"amqp://127.0.1.1","src-queue":"from","dest-uri":"amqp://127.0.1.3","dest-queue":"to"}}`, "")
		r.awaitHTTP("b3", "GET", "/api/shovels", "", `"running"`)
		r.awaitHTTP("b1", "POST", "/api/exchanges/%2F/amq.default/publish",
			`{"routing_key":"from","payload":"hello","payload_encoding":"string","properties":{}}`, "true")
		r.awaitHTTP("b2", "POST", "/api/queues/%2F/to/get", `{"count":1,"ackmode":"ack_requeue_false","encoding":"auto"}`, "hello")
	})
}

func TestABrokerJoinsOnceTheMajorityIsBack(t *testing.T) {
	world.Run(t, 1, func(w *world.World) {
		r := &rig{World: w, t: t, bus: New(w)}
		r.startWhole("b1")
		r.awaitHTTP("b1", "POST", "/api/cluster/open", `{"backbone":"`+addressOf("b1")+`","cluster_secret":"`+secret+`"}`, "")
		second := r.startWhole("b2", addressOf("b1"))
		r.awaitHTTP("b1", "POST", "/api/cluster/transfer", `{"group":0,"to":"b2"}`, "") // Only a voter can lead.
		second.Pause()
		time.AfterFunc(4*time.Second, second.Resume)
		r.startWhole("b3", addressOf("b1"))
	})
}
