package login

import (
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	tl "github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
)

// The texts are a stored format. They must keep their meaning.
func TestAnOwnerHoldsRightsButNoPasswordAndNoExpiry(t *testing.T) {
	issuer := tl.NewIssuer(t, "k")
	c, _ := checkerWith(t, tl.With(tl.NewService(t, tl.Shop).Settings(),
		"auth_backends.2", "oauth2", "auth_oauth2.resource_server_id", "rabbitmq", "auth_oauth2.signing_keys.k", issuer.KeyFile))
	for password, stored := range map[string]string{
		"secret":                            `{"Name":"shop","Step":{"Authn":"http","Authz":"http"},"GivenTags":["management"],"From":"127.0.0.1"}`,
		issuer.Token("shop", "read:*/shop"): `{"Name":"shop","Step":{"Authn":"oauth2","Authz":"oauth2"},"From":"127.0.0.1","Scopes":[["read","*","shop"]]}`,
	} {
		id, err := logIn(t, c, "shop", password)
		testsupport.Must(t, err)
		if got := strings.TrimSpace(id.AsOwner()); got != stored {
			t.Errorf("got the owner %s, want %s", got, stored)
		}
		owner, err := c.Owner(users.OutsideOwner([]byte(stored)))
		testsupport.Must(t, err)
		for name, want := range map[string]bool{"shop": true, "other": false} {
			if got := may(t, owner, Question{Vhost: "/", Action: users.Read, Kind: topology.QueueKind, Name: name}); got != want {
				t.Errorf("%s may read %s: got %t, want %t", stored, name, got, want)
			}
		}
	}
}
