package login

import "strings"

// blamesOrigin reports whether an identity provider's refusal is about the header Origin. OAuth 2 has no
// code for that, so only the description tells.
func blamesOrigin(refusal error) bool {
	return strings.Contains(strings.ToLower(refusal.Error()), "origin")
}
