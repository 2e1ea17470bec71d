package apitypes

import "time"

// LoginTest is the request of POST /api/login-test.
type LoginTest struct {
	Username string `json:"username"`
	Password string `json:"password"` // or a token
	// Certificate tests a client whose certificate names Username. It needs no password.
	Certificate bool   `json:"certificate,omitempty"`
	Vhost       string `json:"vhost,omitempty"`
}

// The answers of a backend.
const (
	LoginAccepted    = "accepted"
	LoginRefused     = "refused"
	LoginUnavailable = "unavailable"
)

// LoginResult is the response of POST /api/login-test.
type LoginResult struct {
	Answer   string          `json:"answer"`
	Backends []BackendAnswer `json:"backends"` // in the order in which they were asked
	User     string          `json:"user,omitempty"`
	Tags     []string        `json:"tags,omitempty"`
	Scopes   []string        `json:"scopes,omitempty"` // the rights in a token
	Expires  time.Time       `json:"expires,omitzero"`
	Vhost    string          `json:"vhost_answer,omitempty"` // like Answer, for access to LoginTest.Vhost
}

// BackendAnswer is the answer of one step in the chain of backends.
type BackendAnswer struct {
	Backend string `json:"backend"` // such as ldap, or ldap+internal for a pair
	Answer  string `json:"answer"`
	Reason  string `json:"reason,omitempty"`
	Millis  int64  `json:"milliseconds"`
}
