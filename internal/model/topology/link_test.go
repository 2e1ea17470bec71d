package topology

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/linkstate"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

var testShovel = parameters.Parameter{Vhost: "/", Component: parameters.ShovelComponent, Name: "s", Value: "{}", Owner: "ann"}

func putAnn() []byte {
	return AppendPutUser(nil, users.User{Name: "ann", PasswordHash: users.HashPassword([]byte("salt"), "p")})
}

func newLinkDriver(t *testing.T) *driver {
	d := newDriver(t)
	d.do(AppendPutOwnedParameter(AppendRaiseFormatLevel(putAnn(), LowestLevel), testShovel))
	return d
}

func (d *driver) expectCode(ops []byte, want Code) {
	d.t.Helper()
	if got := d.do(ops).Code; got != want {
		d.t.Fatalf("the result is %v, want %v", got, want)
	}
}

func expectOwner(t *testing.T, s *State, want string) {
	t.Helper()
	if list := s.Parameters().All(); len(list) != 1 || list[0].Owner != want {
		t.Fatalf("the parameters are %+v, want one with the owner %q", list, want)
	}
}

func TestTheOpOfOlderReleasesRemovesTheOwner(t *testing.T) {
	d := newLinkDriver(t)
	d.do(AppendPutParameter(nil, testShovel))
	expectOwner(t, d.state, "")
}

func TestANewUserOfTheSameNameInheritsNoLink(t *testing.T) {
	d := newLinkDriver(t)
	d.restart()
	expectOwner(t, d.state, "ann")
	d.do(AppendDeleteUser(nil, "ann"))
	d.expectCode(AppendPutOwnedParameter(nil, testShovel), NoUser)
	d.do(putAnn())
	d.restart()
	expectOwner(t, d.state, "")
}

func TestOnlyAnUnchangedParameterWithoutOwnerIsAdopted(t *testing.T) {
	d := newLinkDriver(t)
	adopted, changed := testShovel, testShovel
	adopted.Owner, changed.Value = users.Guest, "[]"
	d.expectCode(AppendAdoptParameter(nil, adopted), Exists)
	d.do(AppendPutParameter(nil, changed))
	d.expectCode(AppendAdoptParameter(nil, adopted), Missing)
	d.do(AppendPutParameter(nil, testShovel))
	d.expectCode(AppendAdoptParameter(nil, adopted), OK)
	expectOwner(t, d.state, users.Guest)
}

func TestAFinishedLinkLeavesANewerParameterAlone(t *testing.T) {
	d := newLinkDriver(t)
	finished := d.state.Parameters().Revision(testShovel)
	d.do(AppendPutOwnedParameter(nil, testShovel))
	newer := d.state.Parameters().Revision(testShovel)
	d.restart()
	d.expectCode(AppendDeleteRevision(nil, testShovel, finished), Missing)
	d.expectCode(AppendDeleteRevision(nil, testShovel, newer), OK)
	d.do(AppendPutParameter(nil, testShovel))
	d.expectCode(AppendDeleteRevision(nil, testShovel, 0), Missing)
}

func TestAnAssignmentChangesOnlyFromItsCurrentNumber(t *testing.T) {
	d := newLinkDriver(t)
	id, size := linkstate.LinkID{Vhost: "/", Kind: linkstate.ShovelLink, Name: "s"}, d.state.Size()
	d.expectCode(AppendAssignLink(nil, id, 0, "b1", false), OK)
	first := d.state.Applied()
	if d.state.Size() <= size {
		t.Error("the size stayed the same, want it to count the assignment")
	}
	d.expectCode(AppendAssignLink(nil, id, 0, "b2", false), Exists)
	d.expectCode(AppendAssignLink(nil, id, first, "b1", true), OK)
	want := map[linkstate.LinkID]linkstate.Assignment{id: {Broker: "b1", Number: d.state.Applied(), Revoked: true}}
	d.expectCode(AppendAssignLink(nil, id, first, "", false), Exists)
	d.do(AppendDeleteVhost(AppendWithdrawBroker(nil, "b2", true), "/"))
	d.restart()
	if !maps.Equal(d.state.Links().Assignments(), want) || !slices.Equal(d.state.Links().Withdrawn(), []string{"b2"}) {
		t.Errorf("the assignments are %v, and %v are withdrawn; want %v and b2", d.state.Links().Assignments(), d.state.Links().Withdrawn(), want)
	}
}

func TestBackupsAndRecoveriesStopLinks(t *testing.T) {
	d := newLinkDriver(t)
	move := parameters.Parameter{Vhost: "/", Component: parameters.RecordComponent, Name: "m", Value: "{}", Owner: "ann"}
	d.do(AppendAssignLink(AppendPutOwnedParameter(nil, move), linkstate.LinkID{Name: "s"}, 0, "b1", false))
	extracted, _ := d.state.Extract(Selection{})
	expectOwner(t, extracted, "")
	d.do(AppendDeleteRevision(nil, move, d.state.Parameters().Revision(move)))
	d.state.Survive(sampleMembers(7))
	expectOwner(t, d.state, "")
	if n := len(d.state.Links().Assignments()) + len(extracted.Links().Assignments()); n > 0 {
		t.Errorf("%d assignments are left, want none", n)
	}
}

func TestOnlyFederatedObjectsChangeTheLinksVersion(t *testing.T) {
	d := newLinkDriver(t)
	d.queue("fed.old")
	policy := &policies.Policy{Vhost: "/", Name: "p", Pattern: `^fed\.`, ApplyTo: "all", Definition: amqp.Table{"federation-upstream-set": "all"}}
	for _, step := range []struct {
		do      func()
		changes bool
		want    string
	}{
		{func() { d.do(d.must(AppendPutPolicy(nil, policy))) }, true, "[fed.old]"},
		{func() { d.queue("plain"); d.exchange("plain", "direct", nil) }, false, "[fed.old]"},
		{func() { d.do(AppendDeleteExchange(AppendDeleteQueue(nil, "/", "plain", 0), "/", "plain", false)) }, false, "[fed.old]"},
		{func() { d.queue("fed.q") }, true, "[fed.old fed.q]"},
		{func() { d.exchange("fed.x", "direct", nil) }, true, "[fed.x fed.old fed.q]"},
		{func() { old := d.state; d.restart(); d.state.Replace(old) }, true, "[fed.x fed.old fed.q]"},
		{func() { d.do(AppendDeleteQueue(nil, "/", "fed.old", 0)) }, true, "[fed.x fed.q]"},
		{func() { d.do(AppendDeleteExchange(nil, "/", "fed.x", false)) }, true, "[fed.q]"},
		{func() { d.do(AppendDeletePolicy(nil, "/", "p", false)) }, true, "[]"},
	} {
		before := d.state.LinksVersion()
		step.do()
		var names []string
		exchanges, queues := d.state.Federated("/")
		for _, x := range exchanges {
			names = append(names, x.Name)
		}
		for _, q := range queues {
			names = append(names, q.Name)
		}
		if changed := d.state.LinksVersion() > before; fmt.Sprint(names) != step.want || changed != step.changes {
			t.Fatalf("the federated objects are %v, and the version changed = %t; want %s and %t", names, changed, step.want, step.changes)
		}
	}
}
