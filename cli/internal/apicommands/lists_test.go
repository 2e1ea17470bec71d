package apicommands_test

import (
	"testing"

	"github.com/mirrormq/mirrormq/cli/internal/clitest"
)

func TestAUsersConnectionsAreListedWithTheirProtocolsAndIDs(t *testing.T) {
	const common = `"node":"b1","user":"a/b","vhost":"/","state":"running"`
	api := clitest.FakeAPI(t, map[string]string{"/api/connections/username/a%2Fb": `[
{"name":"c1","protocol":"AMQP 0-9-1",` + common + `},
{"name":"c2","protocol":"AMQP 1-0","ssl":true,"container_id":"shop\u001b",` + common + `},
{"name":"c3","protocol":"MQTT 5.0",` + common + `}]`})
	clitest.Run(t, "", "connection", "list", "--user", "a/b", "--api", api).WantOut(t,
		`BROKER  NAME  USER  VHOST  STATE    TLS    PROTOCOL    CONTAINER
b1      c1    a/b   /      running  false  AMQP 0-9-1  -
b1      c2    a/b   /      running  true   AMQP 1-0    "shop\x1b"
b1      c3    a/b   /      running  false  MQTT 5.0    -
`)
}
