package topology

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/users"
)

func TestASessionEpochOnlyRises(t *testing.T) {
	d := newDriver(t)
	put := func(before []byte, password string, tags ...string) []byte {
		return AppendPutUser(before, users.User{Name: "u", PasswordHash: users.HashPassword([]byte("salt"), password), Tags: tags})
	}
	for _, step := range []struct {
		name  string
		ops   []byte
		rises bool
	}{
		{"a new user at level 1", put(AppendRaiseFormatLevel(nil, 1), "p"), false},
		{"raising the format level to 2", AppendRaiseFormatLevel(nil, 2), false},
		{"signing out", AppendRaiseSessionEpoch(nil, "u", 1), true},
		{"putting the user unchanged", put(nil, "p"), false},
		{"changing and restoring the tags", put(put(nil, "p", "management"), "p"), true},
		{"changing and restoring the password", put(put(nil, "other"), "p"), true},
		{"deleting and recreating the user", put(AppendDeleteUser(nil, "u"), "p"), true},
		{"signing out of an old session", AppendRaiseSessionEpoch(nil, "u", 2), false},
	} {
		before := d.state.Users().SessionEpoch("u")
		d.do(step.ops)
		d.restart()
		if after := d.state.Users().SessionEpoch("u"); after < before || after > before != step.rises {
			t.Errorf("%s: the epoch went from %d to %d (a rise is expected: %v; a fall is never allowed)", step.name, before, after, step.rises)
		}
	}
	if backup, _ := d.state.Extract(Selection{}); backup.Users().SessionEpoch("u") != 0 {
		t.Error("a backup has a session epoch, want none")
	}
}
