package users

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestANewPasswordEndsWebSessionsAndKeepsPermissions(t *testing.T) {
	var s State
	ann := User{Name: "ann", PasswordHash: HashPassword([]byte("salt"), "one")}
	testsupport.Must(t, s.Put(ann, 1))
	testsupport.Must(t, s.PutPermission(Permission{User: "ann", Vhost: "v", Read: "^q"}))
	ann.Hashing, ann.PasswordHash = MD5, MD5.hash([]byte("salt"), "two")
	testsupport.Must(t, s.Put(ann, 2))
	testsupport.Must(t, s.Put(ann, 3))
	if got := s.SessionEpoch("ann"); got != 2 {
		t.Errorf("the session epoch is %d, want 2 from the last real change", got)
	}
	if s.VerifyPassword("ann", "one") || !s.VerifyPassword("ann", "two") {
		t.Error("want only the new password accepted")
	}
	if !s.Permits("ann", "v", Read, "q") || s.Permits("ann", "v", Write, "q") {
		t.Error("want only reading permitted")
	}
	s.DeleteVhost("v")
	if s.MayOpen("ann", "v") {
		t.Error("the permission outlives its vhost, want it deleted")
	}
}

func TestANameWithADotGetsNoTopicsOfAnotherUser(t *testing.T) {
	var s State
	testsupport.Must(t, s.Put(User{Name: "ann.lee"}, 0))
	testsupport.Must(t, s.PutTopicPermission(TopicPermission{User: "ann.lee", Vhost: "/", Exchange: "x", Write: "^{username}$"}))
	for literalDots, want := range map[bool]string{true: "ann.lee", false: "ann/lee"} {
		access := TopicAccess{User: "ann.lee", Action: Write, Vhost: "/", Exchange: "x", LiteralDots: literalDots}
		if got, _ := s.RefusedKey(access, "ann/lee", "ann.lee"); got != want {
			t.Errorf("with LiteralDots = %t, the refused key is %q, want %q", literalDots, got, want)
		}
	}
}
