package topology

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"pgregory.net/rapid"
)

// model is a naive reimplementation of State. It uses unordered lists and linear search, without
// any index.
type model struct {
	vhosts      []string
	exchanges   []Exchange // includes the predeclared exchanges
	queues      []Queue
	bindings    []Binding
	users       []string
	managers    []string // the users that can log in and manage users
	ownPassword bool     // guest no longer has the default password
	permissions []users.Permission
	sessions    map[entry.SessionID]uint64
	restarts    uint64
	members     modelMembers
}

func newModel() *model {
	m := &model{sessions: map[entry.SessionID]uint64{}, users: []string{"guest"}, managers: []string{"guest"}}
	m.putVhost("/")
	m.permissions = []users.Permission{{User: "guest", Vhost: "/", Configure: ".*", Write: ".*", Read: ".*"}}
	return m
}

func (m *model) putVhost(name string) Code {
	if !slices.Contains(m.vhosts, name) {
		m.vhosts = append(m.vhosts, name)
		m.exchanges = append(m.exchanges, predeclared(name)...)
	}
	return OK
}

func (m *model) deleteVhost(name string) Code {
	if !slices.Contains(m.vhosts, name) {
		return Missing
	}
	m.vhosts = slices.DeleteFunc(m.vhosts, func(v string) bool { return v == name })
	m.exchanges = slices.DeleteFunc(m.exchanges, func(x Exchange) bool { return x.Vhost == name })
	m.queues = slices.DeleteFunc(m.queues, func(q Queue) bool { return q.Vhost == name })
	m.bindings = slices.DeleteFunc(m.bindings, func(b Binding) bool { return b.Vhost == name })
	m.permissions = slices.DeleteFunc(m.permissions, func(p users.Permission) bool { return p.Vhost == name })
	return OK
}

func (m *model) exchange(vhost, name string) int {
	return slices.IndexFunc(m.exchanges, func(x Exchange) bool { return x.Vhost == vhost && x.Name == name })
}

func (m *model) queue(vhost, name string) int {
	return slices.IndexFunc(m.queues, func(q Queue) bool { return q.Vhost == vhost && q.Name == name })
}

func (m *model) declareExchange(e Exchange) Code {
	switch {
	case !slices.Contains(m.vhosts, e.Vhost):
		return NoVhost
	case m.exchange(e.Vhost, e.Name) >= 0:
		return Exists
	}
	m.exchanges = append(m.exchanges, e)
	return OK
}

func (m *model) declareQueue(q Queue) Code {
	switch {
	case !slices.Contains(m.vhosts, q.Vhost):
		return NoVhost
	case m.queue(q.Vhost, q.Name) >= 0:
		return Exists
	case slices.ContainsFunc(m.queues, func(o Queue) bool { return o.ID == q.ID }):
		return Invalid
	}
	q.Durable = q.Durable && !q.Exclusive
	m.queues = append(m.queues, q)
	return OK
}

// removeBindings removes each binding for which the given function returns true. It then
// recursively removes auto-delete exchanges that have lost their last binding.
func (m *model) removeBindings(gone func(Binding) bool) {
	removed := false
	var emptied []Exchange
	for _, b := range m.bindings {
		if gone(b) {
			removed = true
			if i := m.exchange(b.Vhost, b.Source); i >= 0 && m.exchanges[i].AutoDelete {
				emptied = append(emptied, m.exchanges[i])
			}
		}
	}
	m.bindings = slices.DeleteFunc(m.bindings, gone)
	if !removed {
		return
	}
	for _, x := range emptied {
		if !m.bound(x) && m.exchange(x.Vhost, x.Name) >= 0 {
			m.removeExchange(x)
		}
	}
}

func (m *model) bound(x Exchange) bool {
	return slices.ContainsFunc(m.bindings, func(b Binding) bool { return b.Vhost == x.Vhost && b.Source == x.Name })
}

func (m *model) removeExchange(x Exchange) {
	m.exchanges = slices.DeleteFunc(m.exchanges, func(o Exchange) bool { return o.Vhost == x.Vhost && o.Name == x.Name })
	m.removeBindings(func(b Binding) bool {
		return b.Vhost == x.Vhost && (b.Source == x.Name || (b.ToExchange && b.Destination == x.Name))
	})
}

func (m *model) deleteExchange(vhost, name string, ifUnused bool) Code {
	if !slices.Contains(m.vhosts, vhost) {
		return NoVhost
	}
	i := m.exchange(vhost, name)
	switch {
	case i < 0:
		return Missing
	case m.exchanges[i].Predeclared:
		return Refused
	case ifUnused && m.bound(m.exchanges[i]):
		return InUse
	}
	m.removeExchange(m.exchanges[i])
	return OK
}

func (m *model) deleteQueues(gone func(Queue) bool) Code {
	var names [][2]string
	for _, q := range m.queues {
		if gone(q) {
			names = append(names, [2]string{q.Vhost, q.Name})
		}
	}
	m.queues = slices.DeleteFunc(m.queues, gone)
	m.removeBindings(func(b Binding) bool {
		return !b.ToExchange && slices.Contains(names, [2]string{b.Vhost, b.Destination})
	})
	if names == nil {
		return Missing
	}
	return OK
}

func (m *model) findBinding(b Binding) int {
	text := fmt.Sprintf("%#v", b)
	return slices.IndexFunc(m.bindings, func(o Binding) bool { return fmt.Sprintf("%#v", o) == text })
}

func (m *model) bind(b Binding) Code {
	switch {
	case !slices.Contains(m.vhosts, b.Vhost):
		return NoVhost
	case b.Source == "" || (b.ToExchange && b.Destination == ""):
		return Refused
	case m.exchange(b.Vhost, b.Source) < 0 || (b.ToExchange && m.exchange(b.Vhost, b.Destination) < 0):
		return NoExchange
	case !b.ToExchange && m.queue(b.Vhost, b.Destination) < 0:
		return NoQueue
	case m.findBinding(b) >= 0:
		return Exists
	}
	m.bindings = append(m.bindings, b)
	return OK
}

func (m *model) unbind(b Binding) Code {
	switch {
	case !slices.Contains(m.vhosts, b.Vhost):
		return NoVhost
	case b.Source == "" || (b.ToExchange && b.Destination == ""):
		return Refused
	case m.findBinding(b) < 0:
		return Missing
	}
	text := fmt.Sprintf("%#v", b)
	m.removeBindings(func(o Binding) bool { return fmt.Sprintf("%#v", o) == text })
	return OK
}

func (m *model) deleteTransient() Code {
	code := Missing
	for {
		i := slices.IndexFunc(m.exchanges, func(x Exchange) bool { return !x.Durable })
		if i < 0 {
			return code
		}
		m.removeExchange(m.exchanges[i])
		code = OK
	}
}

func (m *model) lastManager(user string) bool { return slices.Equal(m.managers, []string{user}) }

func (m *model) putUser(user string, manages bool) Code {
	if !manages && m.lastManager(user) {
		return Refused
	}
	without := func(u string) bool { return u == user }
	m.users, m.managers = slices.DeleteFunc(m.users, without), slices.DeleteFunc(m.managers, without)
	m.users = append(m.users, user)
	if manages {
		m.managers = append(m.managers, user)
	}
	m.ownPassword = m.ownPassword || user == "guest"
	return OK
}

func (m *model) deleteUser(user string) Code {
	switch {
	case !slices.Contains(m.users, user):
		return Missing
	case m.lastManager(user):
		return Refused
	}
	without := func(u string) bool { return u == user }
	m.users, m.managers = slices.DeleteFunc(m.users, without), slices.DeleteFunc(m.managers, without)
	m.deletePermission(user, "*")
	return OK
}

func (m *model) putFirstUser(user string, manages bool) Code {
	if slices.ContainsFunc(m.users, func(u string) bool { return u != "guest" }) {
		return Exists
	}
	if code := m.putUser(user, manages); code != OK {
		return code
	}
	for _, vhost := range m.vhosts {
		m.putPermission(users.Permission{User: user, Vhost: vhost, Configure: ".*", Write: ".*", Read: ".*"})
	}
	if manages && !m.ownPassword {
		m.deleteUser("guest")
	}
	return OK
}

func (m *model) putPermission(p users.Permission) Code {
	switch {
	case !slices.Contains(m.users, p.User):
		return NoUser
	case !slices.Contains(m.vhosts, p.Vhost):
		return NoVhost
	}
	m.deletePermission(p.User, p.Vhost)
	m.permissions = append(m.permissions, p)
	return OK
}

func (m *model) deletePermission(user, vhost string) Code {
	n := len(m.permissions)
	m.permissions = slices.DeleteFunc(m.permissions, func(p users.Permission) bool { return p.User == user && (vhost == "*" || p.Vhost == vhost) })
	if len(m.permissions) == n {
		return Missing
	}
	return OK
}

// dump prints the model in the same form as dumpState.
func (m *model) dump() string {
	var lines []string
	for _, x := range m.exchanges {
		lines = append(lines, fmt.Sprintf("exchange %s %s %s %v %v %v", x.Vhost, x.Name, x.Kind, x.Durable, x.AutoDelete, x.Arguments))
	}
	for _, q := range m.queues {
		lines = append(lines, fmt.Sprintf("queue %s %s %d %v %v %s %v", q.Vhost, q.Name, q.ID, q.Durable, q.Exclusive, q.Owner, q.Home()))
	}
	for _, b := range m.bindings {
		lines = append(lines, fmt.Sprintf("binding %#v", b))
	}
	for _, p := range m.permissions {
		lines = append(lines, fmt.Sprintf("permission %v", p))
	}
	for _, u := range m.users {
		lines = append(lines, "user "+u)
	}
	for _, u := range m.managers {
		lines = append(lines, "manager "+u)
	}
	for id, n := range m.sessions {
		lines = append(lines, fmt.Sprintf("session %d %d", id, n))
	}
	lines = append(lines, fmt.Sprintf("members %+v", m.members))
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func dumpState(s *State) string {
	m := model{sessions: s.sessions, permissions: s.Users().Permissions(), members: modelOf(s.Members())}
	for _, v := range s.Vhosts() {
		for _, x := range s.Exchanges(v.Name) {
			m.exchanges = append(m.exchanges, *x)
		}
		for _, q := range s.Queues(v.Name) {
			m.queues = append(m.queues, *q)
		}
		m.bindings = append(m.bindings, s.Bindings(v.Name)...)
	}
	for _, u := range s.Users().All() {
		m.users = append(m.users, u.Name)
		if u.Manages() {
			m.managers = append(m.managers, u.Name)
		}
	}
	return m.dump()
}

// step holds an encoded random op and the equivalent change to the model.
type step struct {
	ops   []byte
	apply func(*model) Code
}

var (
	someVhosts    = rapid.SampledFrom([]string{"/", "/", "/", "v"})
	someExchanges = rapid.SampledFrom([]string{"", "amq.direct", "amq.topic", "amq.headers", "amq.fanout", "x1", "x2", "x3", "x4"})
	someQueues    = rapid.SampledFrom([]string{"q1", "q2", "q3", "q4", "q5"})
	someKeys      = rapid.SampledFrom([]string{"", "a", "b", "a.b", "a.*", "#", "#.b", "*.#"})
	someTables    = rapid.SampledFrom([]amqp.Table{nil, nil, {"a": "1"}, {"x-match": "any", "a": "1", "b": int32(1)}, {"x-match": "all-with-x", "x-a": nil}})
	someConns     = rapid.SampledFrom([]string{"c1", "c2"})
	someBrokers   = rapid.SampledFrom([]string{"b1", "b2"})
	someUsers     = rapid.SampledFrom([]string{"guest", "u"})
)

func drawBinding(t *rapid.T) Binding {
	b := Binding{Vhost: someVhosts.Draw(t, "vhost"), Source: someExchanges.Draw(t, "source"), RoutingKey: someKeys.Draw(t, "key"), Arguments: someTables.Draw(t, "arguments")}
	if b.ToExchange = rapid.IntRange(0, 2).Draw(t, "end") == 0; b.ToExchange {
		b.Destination = someExchanges.Draw(t, "destination")
	} else {
		b.Destination = someQueues.Draw(t, "destination")
	}
	return b
}

func drawDeclare(t *rapid.T) step {
	if rapid.Bool().Draw(t, "exchange") {
		e := Exchange{Vhost: someVhosts.Draw(t, "vhost"), Name: someExchanges.Draw(t, "exchange"), Kind: rapid.SampledFrom([]string{"direct", "fanout", "topic", "headers"}).Draw(t, "kind")}
		e.Durable, e.AutoDelete = rapid.Bool().Draw(t, "durable"), rapid.Bool().Draw(t, "auto-delete")
		if rapid.Bool().Draw(t, "has alternate") {
			e.Arguments = amqp.Table{"alternate-exchange": someExchanges.Draw(t, "alternate")}
		}
		b, _ := AppendDeclareExchange(nil, &e)
		return step{b, func(m *model) Code { return m.declareExchange(e) }}
	}
	q := Queue{ID: entry.QueueID(rapid.IntRange(1, 1000).Draw(t, "id")), Vhost: someVhosts.Draw(t, "vhost"), Name: someQueues.Draw(t, "queue"), Durable: rapid.Bool().Draw(t, "durable")}
	if rapid.Bool().Draw(t, "volatile") {
		q.Group, q.Broker, q.Boot = entry.Volatile, someBrokers.Draw(t, "broker"), rapid.Uint64Range(1, 2).Draw(t, "boot")
		if q.Exclusive = rapid.Bool().Draw(t, "exclusive"); q.Exclusive {
			q.Owner = someConns.Draw(t, "owner")
		}
	}
	b, _ := AppendDeclareQueue(nil, &q)
	return step{b, func(m *model) Code { return m.declareQueue(q) }}
}

func drawDelete(t *rapid.T) step {
	vhost := someVhosts.Draw(t, "vhost")
	switch rapid.IntRange(0, 6).Draw(t, "delete") {
	case 0, 1:
		name := someQueues.Draw(t, "queue")
		id := entry.QueueID(rapid.SampledFrom([]int{0, 0, 1, 2}).Draw(t, "id"))
		return step{AppendDeleteQueue(nil, vhost, name, id), func(m *model) Code {
			if !slices.Contains(m.vhosts, vhost) {
				return NoVhost
			}
			return m.deleteQueues(func(q Queue) bool { return q.Vhost == vhost && q.Name == name && (id == 0 || id == q.ID) })
		}}
	case 2:
		name, ifUnused := someExchanges.Draw(t, "exchange"), rapid.Bool().Draw(t, "if unused")
		return step{AppendDeleteExchange(nil, vhost, name, ifUnused), func(m *model) Code { return m.deleteExchange(vhost, name, ifUnused) }}
	case 3:
		broker, boot := someBrokers.Draw(t, "broker"), rapid.Uint64Range(0, 2).Draw(t, "boot")
		return step{appendDeleteVolatile(nil, broker, boot), func(m *model) Code {
			return m.deleteQueues(func(q Queue) bool { return q.inFirstVolatileGroup() && q.Broker == broker && q.Boot != boot })
		}}
	case 4:
		owner := someConns.Draw(t, "owner")
		return step{AppendDeleteOwned(nil, owner), func(m *model) Code { return m.deleteQueues(func(q Queue) bool { return q.Owner == owner }) }}
	case 5:
		restarts := rapid.Uint64Range(0, 2).Draw(t, "restarts")
		return step{AppendForgetTransient(nil, restarts), func(m *model) Code {
			if restarts < m.restarts {
				return Exists
			}
			m.restarts = restarts + 1
			m.deleteTransient()
			return OK
		}}
	}
	return step{AppendDeleteTransient(nil), (*model).deleteTransient}
}

func drawUser(t *rapid.T, name string) (u users.User, manages bool) {
	u = users.User{Name: name}
	logsIn, tagged := rapid.Bool().Draw(t, "logs in"), rapid.Bool().Draw(t, "administrator")
	if logsIn {
		u.PasswordHash = users.HashPassword([]byte("salt"), "secret")
	}
	if tagged {
		u.Tags = []string{users.Administrator}
	}
	return u, logsIn && tagged
}

func drawAccess(t *rapid.T) step {
	user, vhost := someUsers.Draw(t, "user"), someVhosts.Draw(t, "vhost")
	switch rapid.IntRange(0, 9).Draw(t, "access") {
	case 0, 6, 7:
		return step{AppendPutVhost(nil, Vhost{Name: vhost}), func(m *model) Code { return m.putVhost(vhost) }}
	case 1:
		return step{AppendDeleteVhost(nil, vhost), func(m *model) Code { return m.deleteVhost(vhost) }}
	case 2:
		u, manages := drawUser(t, user)
		return step{AppendPutUser(nil, u), func(m *model) Code { return m.putUser(user, manages) }}
	case 3:
		return step{AppendDeleteUser(nil, user), func(m *model) Code { return m.deleteUser(user) }}
	case 4:
		return step{AppendDeletePermission(nil, user, vhost), func(m *model) Code { return m.deletePermission(user, vhost) }}
	case 5:
		u, manages := drawUser(t, user)
		return step{AppendPutFirstUser(nil, u), func(m *model) Code { return m.putFirstUser(user, manages) }}
	}
	p := users.Permission{User: user, Vhost: vhost, Configure: rapid.SampledFrom([]string{"", ".*", "^a"}).Draw(t, "configure"), Write: ".*"}
	return step{AppendPutPermission(nil, p), func(m *model) Code { return m.putPermission(p) }}
}

func drawStep(t *rapid.T, m *model) step {
	switch rapid.IntRange(0, 39).Draw(t, "op") {
	case 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12:
		return drawDeclare(t)
	case 13:
		return drawAccess(t)
	case 14, 15, 16:
		return drawDelete(t)
	case 21:
		return drawMembers(t)
	case 22, 23:
		return drawMove(t, m)
	case 17, 18, 19, 20:
		b := drawBinding(t)
		ops, _ := AppendUnbind(nil, &b)
		return step{ops, func(m *model) Code { return m.unbind(b) }}
	}
	b := drawBinding(t)
	ops, _ := AppendBind(nil, &b)
	return step{ops, func(m *model) Code { return m.bind(b) }}
}

// twins holds three things that must agree: a state, a second state that is occasionally restored
// from a checkpoint, and the model.
type twins struct {
	state, restored *State
	model           *model
	added, deleted  map[entry.QueueID]int
}

// furnish declares auto-delete exchanges that are bound to one another. Random ops would rarely
// produce such a chain.
func (w *twins) furnish(t *rapid.T) {
	var ops []byte
	for i, x := range []string{"x1", "x2", "x3", "x4"} {
		e := Exchange{Vhost: "/", Name: x, Kind: []string{"fanout", "topic"}[i%2], AutoDelete: i < 3, Durable: i > 0}
		ops, _ = AppendDeclareExchange(ops, &e)
		w.model.declareExchange(e)
		if i > 0 {
			b := Binding{Vhost: "/", Source: fmt.Sprint("x", i), Destination: x, ToExchange: true, RoutingKey: "#"}
			ops, _ = AppendBind(ops, &b)
			w.model.bind(b)
		}
	}
	for _, s := range []*State{w.state, w.restored} {
		if err := s.Apply(1, AppendSubmission(AppendBatch(nil, 1), 9, 1, ops), new(Effects)); err != nil {
			t.Fatal(err)
		}
	}
	w.model.sessions[9] = 1
}

// batch applies a random batch to both states and the model, and compares the results.
func (w *twins) batch(t *rapid.T) {
	payload := AppendBatch(nil, 1)
	type expectation struct {
		session   entry.SessionID
		duplicate bool
		codes     []Code
	}
	var want []expectation
	for range rapid.IntRange(1, 3).Draw(t, "submissions") {
		session := entry.SessionID(rapid.IntRange(1, 3).Draw(t, "session"))
		// Most sequence numbers are new, and some of these leave a gap. A few are duplicates.
		sequence := w.model.sessions[session] + rapid.SampledFrom([]uint64{1, 1, 1, 1, 2, 5, 0}).Draw(t, "ahead")
		last, heard := w.model.sessions[session]
		e := expectation{session: session, duplicate: heard && last >= sequence}
		if !e.duplicate {
			w.model.sessions[session] = sequence
		}
		var ops []byte
		for range rapid.IntRange(1, 6).Draw(t, "ops") {
			s := drawStep(t, w.model)
			ops = append(ops, s.ops...)
			if !e.duplicate {
				e.codes = append(e.codes, s.apply(w.model))
			}
		}
		payload = AppendSubmission(payload, session, sequence, ops)
		want = append(want, e)
	}
	var fx, again Effects
	for s, fx := range map[*State]*Effects{w.state: &fx, w.restored: &again} {
		if err := s.Apply(s.Applied()+1, payload, fx); err != nil {
			t.Fatal(err)
		}
	}
	for i, e := range want {
		var codes []Code
		for _, r := range fx.Results[i].Ops {
			codes = append(codes, r.Code)
		}
		if fx.Results[i].Session != e.session || fx.Results[i].Duplicate != e.duplicate || !slices.Equal(codes, e.codes) {
			t.Fatalf("submission %d: got %+v, want %+v", i, fx.Results[i], e)
		}
	}
	if one, two := fx.text(), again.text(); one != two {
		t.Fatalf("the restored state has the effects\n%s\nwant the effects of the original state\n%s", two, one)
	}
	for _, q := range fx.QueuesAdded {
		w.added[q.ID]++
	}
	for _, q := range fx.QueuesDeleted {
		w.deleted[q.ID]++
	}
}

// text prints the effects without pointers.
func (fx *Effects) text() string {
	b := fmt.Sprint(fx.Changed, fx.VhostsDeleted, fx.UsersDeleted)
	for _, q := range fx.QueuesAdded {
		b += fmt.Sprint(" +", q.Vhost, q.Name, q.ID)
	}
	for _, q := range fx.QueuesDeleted {
		b += fmt.Sprint(" -", q.Vhost, q.Name, q.ID)
	}
	for _, x := range fx.ExchangesDeleted {
		b += fmt.Sprint(" -", x.Vhost, x.Name)
	}
	for _, r := range fx.Results {
		b += fmt.Sprint(" ", r.Session, r.Sequence, r.Duplicate)
		for _, o := range r.Ops {
			b += fmt.Sprint(" ", o.Code, o.Name)
		}
	}
	return b
}

// recount computes Size from scratch.
func recount(s *State) (size int64) {
	for _, h := range s.vhosts {
		size += vhostSize + int64(len(h.Description))
		for _, x := range h.exchanges {
			if !x.Predeclared {
				size += x.size()
			}
			for _, b := range x.out {
				size += b.size()
			}
		}
		for _, q := range h.queues {
			size += q.size()
		}
	}
	return size
}

// compare checks both states against the model: their contents, and how they route a random publish.
func (w *twins) compare(t *rapid.T) {
	want := w.model.dump()
	for i, s := range []*State{w.state, w.restored} {
		if got := dumpState(s); got != want {
			t.Fatalf("state %d has\n%s\nwant\n%s", i, got, want)
		}
		if len(s.Registry().All()) != len(w.model.queues) {
			t.Fatalf("%d queues in the registry, want %d", len(s.Registry().All()), len(w.model.queues))
		}
		if _, exchanges, bindings := s.Count(); exchanges != len(w.model.exchanges) || bindings != len(w.model.bindings) {
			t.Fatalf("%d exchanges and %d bindings, want %d and %d", exchanges, bindings, len(w.model.exchanges), len(w.model.bindings))
		}
		if got, want := s.Size(), recount(s); got != want {
			t.Fatalf("size %d, want %d", got, want)
		}
		for _, q := range w.model.queues {
			if s.QueueByID(q.ID) == nil || w.added[q.ID]-w.deleted[q.ID] != 1 || (q.Owner != "" && !slices.Contains(s.Registry().OwnedBy(q.Owner), s.QueueByID(q.ID))) {
				t.Fatalf("queue %+v: added %d times, deleted %d times; want it registered, and added once more often than deleted", q, w.added[q.ID], w.deleted[q.ID])
			}
		}
	}
	exchanges := map[string]Exchange{}
	for _, x := range w.model.exchanges {
		if x.Vhost == "/" {
			exchanges[x.Name] = x
		}
	}
	var queues []string
	for _, q := range w.model.queues {
		if q.Vhost == "/" {
			queues = append(queues, q.Name)
		}
	}
	bindings := slices.DeleteFunc(slices.Clone(w.model.bindings), func(b Binding) bool { return b.Vhost != "/" })
	exchange, headers := someExchanges.Draw(t, "exchange"), someTables.Draw(t, "headers")
	key := rapid.SampledFrom([]string{"", "a", "b", "a.b", "a.c.b", "q1"}).Draw(t, "key")
	for i, s := range []*State{w.state, w.restored} {
		found, err := s.Route("/", []byte(exchange), []byte(key), func() amqp.Table { return headers }, nil)
		if _, there := exchanges[exchange]; !there {
			if err == nil {
				t.Fatalf("state %d routes through the missing exchange %q, want an error", i, exchange)
			}
			continue
		}
		var got []string
		for _, q := range found {
			got = append(got, q.Name)
			if s.QueueByID(q.ID) != q {
				t.Fatalf("state %d routes to an outdated record of queue %s", i, q.Name)
			}
		}
		if want := naiveRoute(exchanges, bindings, queues, exchange, key, headers); err != nil || !slices.Equal(got, want) {
			t.Fatalf("state %d: exchange %q routes key %q to %v (error: %v), want %v", i, exchange, key, got, err, want)
		}
	}
}

func TestStateBehavesAsItsModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := &twins{state: New(), restored: New(), model: newModel(), added: map[entry.QueueID]int{}, deleted: map[entry.QueueID]int{}}
		w.furnish(t)
		t.Repeat(map[string]func(*rapid.T){
			"batch": w.batch,
			"again": w.batch,
			"restart": func(t *rapid.T) {
				var one, two strings.Builder
				if err := w.restored.Checkpoint(&one); err != nil {
					t.Fatal(err)
				}
				if err := w.state.Checkpoint(&two); err != nil {
					t.Fatal(err)
				}
				if one.String() != two.String() {
					t.Fatal("equal states have different checkpoints")
				}
				var err error
				if w.restored, err = Restore(strings.NewReader(one.String())); err != nil {
					t.Fatal(err)
				}
			},
			"": w.compare,
		})
	})
}
