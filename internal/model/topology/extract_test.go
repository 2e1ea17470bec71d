package topology

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// names lists the objects in a state.
func names(s *State) string {
	var list []string
	for _, v := range s.Vhosts() {
		list = append(list, "vhost "+v.Name)
		for _, x := range s.Exchanges(v.Name) {
			if !x.Predeclared {
				list = append(list, "exchange "+x.Name)
			}
		}
		for _, q := range s.Queues(v.Name) {
			list = append(list, "queue "+q.Name)
		}
		for _, b := range s.Bindings(v.Name) {
			list = append(list, fmt.Sprintf("%s>%s", b.Source, b.Destination))
		}
	}
	for _, u := range s.Users().All() {
		list = append(list, "user "+u.Name)
	}
	for _, p := range s.Users().Permissions() {
		list = append(list, p.User+"@"+p.Vhost)
	}
	return strings.Join(list, ", ")
}

func TestExtractKeepsSelectedDurableObjects(t *testing.T) {
	s, fx := New(), new(Effects)
	do := func(o op) {
		t.Helper()
		if r := s.carryOut(o, fx); r.Code != OK {
			t.Fatalf("applying %T: %s %s, want ok", o, r.Code, r.Name)
		}
	}
	do(putVhost{Vhost{Name: "v", DefaultQueueType: "quorum"}})
	do(putPermission{users.Permission{User: users.Guest, Vhost: "v"}})
	for _, x := range []Exchange{{Name: "x", Durable: true}, {Name: "y", Durable: true, Internal: true}, {Name: "passing"}} {
		x.Vhost, x.Kind = "/", "fanout"
		do(declareExchange{exchange: x})
	}
	for i, q := range []Queue{{Name: "b", Durable: true, Arguments: amqp.Table{"x-expires": int32(5)}}, {Name: "a", Durable: true}, {Name: "gone", AutoDelete: true, Durable: true}, {Name: "mine", Exclusive: true, Owner: "c"}} {
		q.ID, q.Vhost, q.Group, q.Broker = entry.QueueID(i+1), "/", 3, "b1"
		if q.AutoDelete { // It is older than format level 6.
			q.Group = entry.Volatile
		}
		do(declareQueue{&q})
	}
	do(relocateQueue{1, Home{Group: 3}, Home{Group: 3, Next: 4}}) // Groups are specific to a cluster, and are not extracted.
	do(relocateQueue{2, Home{Group: 3}, Home{Group: 4, Former: 3}})
	for _, b := range []Binding{{Source: "x", Destination: "a"}, {Source: "y", Destination: "b"}, {Source: "passing", Destination: "a"}, {Source: "x", Destination: "gone"}, {Source: "x", Destination: "y", ToExchange: true}} {
		b.Vhost = "/"
		do(bind{b})
	}
	for _, r := range []struct {
		selected Selection
		want     string
		leftOut  int
	}{
		{Selection{}, "vhost /, exchange x, exchange y, queue a, queue b, x>a, x>y, y>b, vhost v, user guest, guest@/, guest@v", 2},
		{Selection{Vhost: "/"}, "vhost /, exchange x, exchange y, queue a, queue b, x>a, x>y, y>b", 2},
		{Selection{Vhost: "v"}, "vhost v", 0},
		{Selection{Vhost: "/", Queue: "a"}, "vhost /, exchange x, queue a, x>a", 0},
	} {
		extracted, leftOut := s.Extract(r.selected)
		if got := names(extracted); got != r.want || len(leftOut) != r.leftOut {
			t.Errorf("Extract(%+v) left out %d queues; the objects that it kept are:\ngot  %s\nwant %s", r.selected, len(leftOut), got, r.want)
		}
		var first, second bytes.Buffer
		testsupport.Must(t, extracted.Checkpoint(&first))
		again, err := Restore(bytes.NewReader(first.Bytes()))
		testsupport.Must(t, err)
		if err := again.Checkpoint(&second); err != nil || !bytes.Equal(first.Bytes(), second.Bytes()) {
			t.Errorf("%+v: the checkpoint differs after a restore (error: %v)", r.selected, err)
		}
	}
	whole, _ := s.Extract(Selection{})
	if all := whole.Registry().All(); all[0].Name != "b" || all[0].Broker != "" || all[0].Group != 0 || len(all[0].Arguments) != 1 {
		t.Errorf("the first queue is %+v, want b with one argument and no broker or group", all[0])
	}
	if v, _ := whole.Vhost("v"); v.DefaultQueueType != "quorum" || !slices.Equal(whole.Users().Named(users.Guest).Tags, []string{users.Administrator}) {
		t.Errorf("the vhost is %+v, want the default queue type quorum; guest must also still be an administrator", v)
	}
}
