package backups

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/backupfile"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// withUsers returns a new cluster's state after applying ops.
func withUsers(t *testing.T, ops []byte) *topology.State {
	t.Helper()
	s, fx := topology.New(), new(topology.Effects)
	if err := s.Apply(1, topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, 1, ops), fx); err != nil {
		t.Fatal(err)
	}
	for _, r := range fx.Results[0].Ops {
		if r.Code != topology.OK {
			t.Fatalf("the op for %s returned %s, want OK", r.Name, r.Code)
		}
	}
	return s
}

func TestPlanRestoresUsers(t *testing.T) {
	user := func(name, salt string, tags ...string) users.User {
		return users.User{Name: name, PasswordHash: users.HashPassword([]byte(salt), "secret"), Tags: tags}
	}
	root, guest := user("root", "1", users.Administrator), user(users.Guest, "2")
	for _, r := range []struct {
		what        string
		wanted, now []byte
		by          string
		users       string // names of the users that the plan should write, in order
		dropsGuest  bool
		conflict    string
	}{
		{what: "guest is the only user", by: "guest"},
		{what: "guest is no longer an administrator", wanted: topology.AppendPutUser(topology.AppendPutUser(nil, root), guest), by: "guest", users: "root guest"},
		{what: "guest was deleted", wanted: topology.AppendDeleteUser(topology.AppendPutUser(nil, root), "guest"), by: "guest", users: "root", dropsGuest: true},
		{what: "the restoring user exists with a different salt", wanted: topology.AppendPutUser(nil, root), now: topology.AppendPutUser(nil, user("root", "3", users.Administrator)), by: "root"},
		{what: "another user exists with a different salt", wanted: topology.AppendPutUser(nil, root), now: topology.AppendPutUser(nil, user("root", "3", users.Administrator)), by: "guest", conflict: `user "root"`},
		{what: "guest was changed in the target cluster", wanted: topology.AppendPutUser(nil, root), now: topology.AppendPutUser(nil, user("guest", "4", users.Administrator)), by: "other", users: "root", conflict: `user "guest"`},
	} {
		now := withUsers(t, r.now)
		wanted := withUsers(t, r.wanted)
		p := compare(wanted, now, r.by)
		p.planGuest(wanted, now)
		dropsGuest := p.guest == guestDeleted
		var names []string
		var ops []byte
		for _, u := range p.users {
			names = append(names, u.Name)
			ops = topology.AppendPutUser(ops, u)
		}
		if !slices.Equal(names, strings.Fields(r.users)) || dropsGuest != r.dropsGuest {
			t.Errorf("%s: the plan writes the users %q with dropsGuest = %v; want %q, %v", r.what, names, dropsGuest, r.users, r.dropsGuest)
		}
		if all := strings.Join(p.conflicts, "; "); (all == "") != (r.conflict == "") || !strings.Contains(all, r.conflict) {
			t.Errorf("%s: the conflicts are %q, want %q", r.what, all, r.conflict)
		}
		if dropsGuest {
			ops = topology.AppendDeleteUser(ops, users.Guest)
		}
		fx := new(topology.Effects)
		if err := now.Apply(2, topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, 2, ops), fx); err != nil {
			t.Fatal(err)
		}
		for _, result := range fx.Results[0].Ops {
			if result.Code != topology.OK {
				t.Errorf("%s: the op for %s returned %s, want OK", r.what, result.Name, result.Code)
			}
		}
	}
}

func TestPlanRemovesTheDefaultGuestWithoutAnAdministratorInTheBackup(t *testing.T) {
	level := func() []byte { return topology.AppendRaiseFormatLevel(nil, topology.NoGuestLevel) }
	nobody := func() []byte {
		return topology.AppendDeleteUser(topology.AppendPutUser(level(), users.LockedGuest()), users.Guest)
	}
	hash := users.HashPassword([]byte("1"), "secret")
	plainGuest := topology.AppendPutUser(nobody(), users.User{Name: users.Guest, PasswordHash: hash})
	root := topology.AppendPutUser(level(), users.User{Name: "root", PasswordHash: hash, Tags: []string{users.Administrator}})
	for _, c := range []struct {
		what        string
		wanted, now []byte
		fate        guestFate
	}{
		{"no users", nobody(), level(), guestDeleted},
		{"no users, beside an administrator", nobody(), root, guestDeleted},
		{"a plain guest", plainGuest, level(), guestRecreated},
		{"a plain guest, beside an administrator", plainGuest, root, guestStays},
	} {
		wanted, now := withUsers(t, c.wanted), withUsers(t, c.now)
		p := compare(wanted, now, users.Guest)
		p.planGuest(wanted, now)
		if p.guest != c.fate || len(p.conflicts) > 0 {
			t.Errorf("%s: got the fate %d and the conflicts %q, want %d and none", c.what, p.guest, p.conflicts, c.fate)
		}
	}
}

func TestAnEarlierReleasesBackupCoversUsersIfItHasSome(t *testing.T) {
	if !coversUsers(&backupfile.Reader{Topology: topology.New()}, topology.Selection{}) {
		t.Error("a backup with users doesn't cover them, want it to")
	}
	if coversUsers(&backupfile.Reader{Topology: topology.New().ExtractQueues(nil)}, topology.Selection{}) {
		t.Error("a salvage covers the users, want it to leave them alone")
	}
}

func TestPlanRestoresRules(t *testing.T) {
	vhost, user := topology.LimitOf{Name: "/"}, topology.LimitOf{User: true, Name: users.Guest}
	backup := topology.AppendPutLimit(topology.AppendPutLimit(nil, vhost, topology.MaxQueues, 5), user, topology.MaxChannels, 7)
	backup = topology.AppendPutParameter(topology.AppendPutParameter(backup, parameters.Parameter{Name: "g", Value: "1"}), parameters.Parameter{Vhost: "/", Component: "shovel", Name: "s", Value: "{}"})
	backup = topology.AppendPutTopicPermission(backup, users.TopicPermission{User: users.Guest, Vhost: "/", Exchange: "x", Write: "a"})
	wanted := withUsers(t, backup)
	for _, r := range []struct {
		what      string
		now       []byte
		new, kept int
		conflicts int
	}{
		{what: "no rule exists yet", new: 5},
		{what: "all rules exist already", now: backup, kept: 5},
		{
			what: "three rules exist with different values", conflicts: 3, new: 2,
			now: topology.AppendPutTopicPermission(topology.AppendPutParameter(topology.AppendPutLimit(nil, vhost, topology.MaxQueues, 6), parameters.Parameter{Name: "g", Value: "2"}), users.TopicPermission{User: users.Guest, Vhost: "/", Exchange: "x"}),
		},
	} {
		p := &plan{}
		p.compareRules(wanted, withUsers(t, r.now), "root")
		p.queues = []*topology.Queue{{Vhost: "/"}}
		if r.now != nil {
			p.findFull(withUsers(t, topology.AppendPutLimit(nil, vhost, topology.MaxQueues, 0)))
			r.conflicts++
		}
		made := len(p.rules.limits) + len(p.rules.parameters) + len(p.rules.topics)
		if made != r.new || p.kept != r.kept || len(p.conflicts) != r.conflicts {
			t.Errorf("%s: the plan creates %d rules, keeps %d and has the conflicts %q; want %d created, %d kept and %d conflicts", r.what, made, p.kept, p.conflicts, r.new, r.kept, r.conflicts)
		}
	}
}

func TestPlanFindsALimitThatOnlyTheRevisedPolicyGives(t *testing.T) {
	state := func(revised bool, level uint64) *topology.State {
		ops, err := topology.AppendPutPolicy(topology.AppendRaiseFormatLevel(nil, level), &policies.Policy{
			Vhost: "/", Name: "p", Pattern: ".", ApplyTo: "all", Revised: revised,
			Definition: map[string]any{"max-length": int64(3), "queue-leader-locator": "balanced"},
		})
		if err == nil {
			ops, err = topology.AppendDeclareQueue(ops, &topology.Queue{ID: 1, Vhost: "/", Name: "q", Durable: true, Type: "classic"})
		}
		if err != nil {
			t.Fatal(err)
		}
		return withUsers(t, ops)
	}
	r := &backupfile.Reader{Head: backupfile.Head{Messages: 10}, Topology: state(false, topology.FormatLevel)}
	for _, c := range []struct {
		revised bool
		level   uint64
		refusal string
	}{
		{false, topology.FormatLevel, "<nil>"},
		{true, topology.FormatLevel, "no room for 7"},
		{true, topology.LimitRuleLevel - 1, "below format level"},
	} {
		now := state(c.revised, c.level)
		if err := compare(r.Topology, now, "guest").findRooms(r, r.Topology, now); !strings.Contains(fmt.Sprint(err), c.refusal) {
			t.Errorf("%+v: got the error %v", c, err)
		}
	}
}

func TestPlanLeavesTheHoldOfTheFormatLevelAlone(t *testing.T) {
	hold := func(level string) []byte {
		return topology.AppendPutParameter(nil, parameters.Parameter{Name: parameters.HeldFormatLevel, Value: level})
	}
	for _, now := range [][]byte{nil, hold("8")} {
		if p := compare(withUsers(t, hold("7")), withUsers(t, now), users.Guest); len(p.rules.parameters) > 0 || p.err() != nil {
			t.Errorf("the plan has the parameters %v and the error %v, want neither", p.rules.parameters, p.err())
		}
	}
}
