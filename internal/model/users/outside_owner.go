package users

import (
	"encoding/json"
	"fmt"

	"github.com/mirrormq/mirrormq/internal/model/objects"
)

// A link runs with the rights of its owner, the user who made it, even after that user has logged out. If that
// user's rights come from LDAP, a token or an HTTP service, the topology has no record of those rights. The link
// then stores an "outside owner" in place of a name: the user's identity as a JSON object. The object is padded
// with blanks until it is too long for a name, so the length tells the two apart. Package login writes the object,
// and uses all its fields:
//
//	{"Name":"alice","Step":{"Authn":"oauth2","Authz":"oauth2"},"GivenTags":["policymaker"],"Scopes":[["read","*","q"]]}
//
// Step names the backends that authenticated and authorized the user. A user from LDAP has a "DN" (distinguished
// name) in place of the scopes.

// outsideOwner is the part of an identity that the topology needs.
type outsideOwner struct {
	Name      string
	Step      struct{ Authz string }
	GivenTags []string
}

// OutsideOwner returns the owner for an identity in JSON.
func OutsideOwner(identity []byte) string { return fmt.Sprintf("%-*s", objects.MaxName+1, identity) }

// IsOutsideOwner reports whether an owner is an identity in JSON, and not a user's name.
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
