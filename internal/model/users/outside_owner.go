package users

import (
	"encoding/json"
	"fmt"

	"github.com/mirrormq/mirrormq/internal/model/objects"
)

// A link outlasts the login of the user who made it. If that user's rights come from LDAP, a token or an
// HTTP service, the topology has no record of them. The link's owner is then not a name, but the user's
// identity: a JSON object, padded with blanks until it is too long for a name. Package login writes the
// object, and reads all of it:
//
//	{"Name":"alice","Step":{"Authn":"oauth2","Authz":"oauth2"},"GivenTags":["policymaker"],"Scopes":[["read","*","q"]]}
//
// A user from LDAP has a "DN" in place of the scopes.

// outsideOwner is the part of an identity that the topology needs.
type outsideOwner struct {
	Name      string
	Step      struct{ Authz string }
	GivenTags []string
}

// OutsideOwner returns the owner for an identity in JSON.
func OutsideOwner(identity []byte) string { return fmt.Sprintf("%-*s", objects.MaxName+1, identity) }

// IsOutsideOwner reports whether an owner is not a name.
func IsOutsideOwner(owner string) bool { return len(owner) > objects.MaxName }

func parseOutsideOwner(owner string) (o outsideOwner, ok bool) {
	ok = IsOutsideOwner(owner) && json.Unmarshal([]byte(owner), &o) == nil
	return o, ok
}

// OwnerLabel returns an owner as people see it, such as "shop" or "alice (ldap)".
func OwnerLabel(owner string) string {
	if o, is := parseOutsideOwner(owner); is {
		return o.Name + " (" + o.Step.Authz + ")"
	}
	return owner
}
