package beside

import (
	"fmt"
	"net/url"
	"testing"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/testsupport/streamtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// awaitSelection waits until a query of gjson finds the wanted text in an answer.
func (a asked) awaitSelection(path, query, want string) {
	a.Helper()
	wait.Until(a, path+" to have "+want, func() error {
		if _, answer := a.ask("GET", path, ""); gjson.Get(answer, query).Raw != want {
			return fmt.Errorf("got %s", answer)
		}
		return nil
	})
}

func TestTheAPIListsTheClientsOfTheStreamProtocol(t *testing.T) {
	a, c := startStreamProtocol(t)
	a.channel() // It belongs into none of the lists.
	c.Call(proto.OK, proto.Create, "s", streamtest.Words(""))
	c.Call(proto.OK, proto.DeclarePublisher, uint8(3), "p", "s")
	for id := range uint64(5) {
		c.Publish(3, id, "m")
	}
	first, single := proto.Offset{Kind: proto.AtFirst}, streamtest.Words("single-active-consumer=true name=n")
	c.Call(proto.OK, proto.Subscribe, uint8(1), "s", first, uint16(2), single)
	c.ExpectUpdate(1, true)(first)
	c.Call(proto.OK, proto.Subscribe, uint8(2), "s", first, uint16(7), single)
	c.Call(proto.OK, proto.Subscribe, uint8(3), "s", first, uint16(9), streamtest.Words(""))

	name := fmt.Sprint(c.Socket.LocalAddr(), " -> ", c.Socket.RemoteAddr())
	connection := "stream/connections/%2F/" + url.PathEscape(name)
	a.awaitSelection("stream/connections/%2F", "#.[protocol,user,vhost]", `[["stream","guest","/"]]`)
	a.awaitSelection(connection, "auth_mechanism", `"PLAIN"`)
	for _, path := range []string{"stream/consumers", "stream/consumers/%2F", connection + "/consumers"} {
		for id, want := range []string{`[0,2,1,3,true,"single_active","n"]`, `[7,0,0,0,false,"waiting","n"]`, `[4,5,4,0,true,"up"]`} {
			a.awaitSelection(path, fmt.Sprintf("#(subscription_id=%d).[credits,consumed,offset,offset_lag,active,activity_status,properties.name]", id+1), want)
		}
		a.awaitSelection(path, "0.[queue.name,queue.vhost,connection_details.user,connection_details.peer_host]", `["s","/","guest","127.0.0.1"]`)
	}
	for _, path := range []string{"stream/publishers", "stream/publishers/%2F", "stream/publishers/%2F/s", connection + "/publishers"} {
		a.awaitSelection(path, "#.[publisher_id,reference,published,confirmed,errored,queue.name,connection_details.user]", `[[3,"p",5,5,0,"s","guest"]]`)
	}
	for _, path := range []string{"consumers/none", "publishers/none", "publishers/%2F/none", "connections/%2F/none"} {
		a.expect("GET", "stream/"+path, "", 404, "")
	}
	a.expect("DELETE", connection, "", 204, "")
}
