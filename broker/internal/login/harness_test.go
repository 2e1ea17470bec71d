package login

import (
	"bytes"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// checkerWith returns a checker with backends, and its log.
func checkerWith(t *testing.T, settings map[string]string) (*Checker, *bytes.Buffer) {
	t.Helper()
	c, lines := newChecker(t)
	var err error
	c.Backends, err = Open(t.Context(), settings, c.Log)
	testsupport.Must(t, err)
	return c, lines
}

func logIn(t *testing.T, c *Checker, user, password string) (*Identity, error) {
	return c.Authenticate(t.Context(), Credentials{User: user, Password: password, Remote: from("127.0.0.1")})
}

func may(t *testing.T, id *Identity, q Question) bool {
	refusal, _ := id.May(t.Context(), q)
	return refusal == nil
}
