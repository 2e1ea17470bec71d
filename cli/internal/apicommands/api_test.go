package apicommands

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
)

const overviewAnswer = `{"product_name":"MirrorMQ","product_version":"1.2.3","node":"b1",
"queue_totals":{"messages_ready":1234,"messages_unacknowledged":5},"object_totals":{"connections":1,"channels":2,"consumers":3,"queues":4,"exchanges":7},
"message_stats":{"publish_details":{"rate":10.4}},"listeners":[{"protocol":"amqp","ip_address":"127.0.0.1","port":5672}]}`

const nodesAnswer = `[{"name":"b1","running":true,"uptime":65000,"mem_used":1048576,"mem_limit":2097152,"mem_alarm":false,
"disk_free":1,"disk_free_limit":2,"disk_free_alarm":true,"log":{"disk_bytes":2048,"live_bytes":1024,"segments":2,"fsyncs":9},
"groups":[{"id":0,"role":"leader","leader":"b1","term":2,"commit":10,"applied":9,"last":11}]}]`

func TestStatus(t *testing.T) {
	t.Parallel()
	url := clitest.FakeAPI(t, map[string]string{"/api/overview": overviewAnswer, "/api/nodes": nodesAnswer})
	clitest.Run(t, "", "status", "--api", url).Want(t, exit.OK).WantOut(t, `MirrorMQ 1.2.3
Messages     1,234 ready, 5 unacknowledged
Rates        publish 10/s, confirm 0/s, deliver 0/s, ack 0/s
Objects      1 connection, 2 channels, 3 consumers, 4 queues, 7 exchanges
Listening    amqp on 127.0.0.1:5672

Broker b1  running for 1m5s
Memory       1.0 MiB used, publishers are blocked at 2.0 MiB
Disk         1 B free, publishers are blocked at 2 B  ALARM: publishers are blocked
Log          2.0 KiB on disk, 1.0 KiB live, 2 segments, 9 fsyncs

GROUP  ROLE    LEADER  TERM  COMMIT  APPLIED  LAST
0      leader  b1      2     10      9        11
`)
	if r := clitest.Run(t, "", "status", "--api", url, "--json").Want(t, exit.OK); !strings.Contains(r.Stdout, `"mem_limit": 2097152`) {
		t.Errorf("status --json printed %s, want mem_limit 2097152", r.Stdout)
	}
	down := clitest.FakeAPI(t, map[string]string{"/api/overview": overviewAnswer, "/api/nodes": strings.Replace(nodesAnswer, `"running":true`, `"running":false`, 1)})
	clitest.Run(t, "", "status", "--api", down).Want(t, exit.Failure, "broker b1 no longer works", "hint: ")
}

func TestQueues(t *testing.T) {
	t.Parallel()
	const q = `{"vhost":"/","name":"a/b","type":"quorum","state":"running","messages_ready":1000,"messages_unacknowledged":2,"message_bytes":2048,` +
		`"consumer_details":[{"channel_details":[]}],"consumers":1}` // RabbitMQ sends [] for a channel that is closing.
	url := clitest.FakeAPI(t, map[string]string{
		"/api/queues": "[" + q + "]", "/api/queues/%2F": "[]", "/api/queues/%2F/a%2Fb": q,
	})
	const want = "VHOST  NAME  TYPE    STATE    READY  UNACKED  SIZE     CONSUMERS  PUBLISH/S  DELIVER/S  ACK/S  LEADER\n" +
		"/      a/b   quorum  running  1,000  2        2.0 KiB  1          0          0          0      -\n"
	clitest.Run(t, "", "queues", "--api", url).Want(t, exit.OK).WantOut(t, want)
	clitest.Run(t, "", "queues", "a/b", "--api", url).Want(t, exit.OK).WantOut(t, want)
	clitest.Run(t, "", "queues", "--api", url, "--vhost", "/").Want(t, exit.OK, "no queues").WantOut(t, "")
	clitest.Run(t, "", "queues", "nope", "--api", url).Want(t, exit.NotFound, `there is no queue "nope" in vhost "/"`)
	if r := clitest.Run(t, "", "queues", "--api", url, "--json").Want(t, exit.OK); !strings.Contains(r.Stdout, `"name": "a/b"`) {
		t.Errorf("queues --json printed %s, want queue a/b", r.Stdout)
	}
}

func TestAPIErrorsGetExitCodes(t *testing.T) {
	t.Parallel()
	url := clitest.FakeAPI(t, map[string]string{"/api/queues": "<html>"})
	clitest.Run(t, "", "queues", "--api", strings.Replace(url, "http://", "http://guest:x@", 1)).Want(t, exit.Refused, `refused the login of user "guest"`)
	clitest.Run(t, "", "queues", "--api", url).Want(t, exit.Failure, "sent no JSON")
	// The first broker that responds is used.
	clitest.Run(t, "", "queues", "--api", "http://127.0.0.1:1,"+url).Want(t, exit.Failure, "sent no JSON")
}

func TestAbsentRatesAreNotShownAsNumbers(t *testing.T) {
	t.Parallel()
	const stats = `{"name":"q","message_stats":{"publish_details":{},"deliver_get_details":{"rate":7}}}`
	api := clitest.FakeAPI(t, map[string]string{"/api/overview": stats, "/api/nodes": "[]", "/api/queues": "[" + stats + "]"})
	for name, want := range map[string]string{"status": "Rates unknown", "queues": " - 7 "} {
		got := strings.Join(strings.Fields(clitest.Run(t, "", name, "--api", api).Want(t, exit.OK).Stdout), " ")
		if !strings.Contains(got, want) {
			t.Errorf("the command %s printed %s, want the output to contain %q", name, got, want)
		}
	}
}

func TestClientsOfAllBrokersAreListed(t *testing.T) {
	t.Parallel()
	at := func(name string) string {
		return clitest.FakeAPI(t, map[string]string{"/api/consumers": `[{"consumer_tag":"c","queue":{"name":"q","vhost":"/"},"prefetch_count":9,"ack_required":true,"active":true,` +
			`"channel_details":{"name":"` + name + ` (1)","node":"` + name + `","user":"guest"}}]`})
	}
	b1, b2 := at("b1"), at("b2")
	r := clitest.Run(t, "", "consumer", "list", "--api", b1+","+b2+","+b1+",http://127.0.0.1:1").Want(t, exit.OK)
	r.WantOut(t, "BROKER  VHOST  QUEUE  TAG  CHANNEL  USER   PREFETCH  PROPERTIES\n"+
		"b1      /      q      c    b1 (1)   guest  9         acks\n"+
		"b2      /      q      c    b2 (1)   guest  9         acks\n")
	if r := clitest.Run(t, "", "consumer", "list", "--json", "--api", b1); strings.Count(r.Stdout, `"consumer_tag": "c"`) != 1 {
		t.Errorf("the JSON list is %s, want consumer c exactly once", r.Stdout)
	}
}
