// Package loginconf parses the settings that say how clients log in. The settings have the keys of
// rabbitmq.conf. The package reads no files and uses no network: the broker's package login does that.
package loginconf

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/base/setting"
)

// The names of the backends.
const (
	Internal = "internal"
	LDAP     = "ldap"
	HTTP     = "http"
	OAuth    = "oauth2"
)

// The SASL mechanisms.
const (
	Plain     = "PLAIN"
	AMQPlain  = "AMQPLAIN"
	External  = "EXTERNAL"
	Anonymous = "ANONYMOUS" // only for AMQP 1.0
)

// UncheckedOwnersKey is the key of Config.UncheckedOwners. RabbitMQ has no such key.
const UncheckedOwnersKey = "auth_links.unchecked_owners"

// Config holds the parsed settings. The settings of a backend are nil unless the chain names it.
type Config struct {
	Chain      []Step   // never empty
	Mechanisms []string // in the order in which the broker offers them
	// CertificateName is the part of a certificate that names its user: distinguished_name, common_name,
	// or the type of an alternative name. CertificateIndex selects among the names of that type.
	CertificateName  string
	CertificateIndex int
	CacheTime        time.Duration // how long a remote backend's consent is remembered
	TokensOnly       bool          // the HTTP API refuses passwords
	// UncheckedOwners lets a link run for good with the rights of a user whose departure the broker can't notice.
	UncheckedOwners bool

	Directory *Directory
	Service   *Service
	Tokens    *Tokens

	Notes []setting.Note // the settings that apply, but not exactly as in RabbitMQ
}

// Step is one element of the chain of backends.
type Step struct {
	Authn string // the backend that says who a client is
	Authz string // the backend that says what the client may do
}

// String returns the backend's name, or a pair as in "ldap+internal".
func (s Step) String() string { return strings.Join(slices.Compact([]string{s.Authn, s.Authz}), "+") }

var (
	keys = base.LazyRegexp(`^(auth_(backends|mechanisms|cache|ldap|http|oauth2|links)\.|ssl_cert_login_|management\.(oauth_|disable_basic_auth$))`)
	// unneeded matches the settings that only tune RabbitMQ, or that have no meaning for a TLS client.
	unneeded = base.LazyRegexp(`^(auth_cache\.(cache_module|cache_refusals)|auth_http\.(connection_timeout|authorization_failure_disclosure)|` +
		`auth_ldap\.((connection_)?pool_size|idle_timeout|log)|management\.oauth_response_type)|` +
		`\.(dh|dhfile|ssl_hostname_verification|fail_if_no_peer_cert|log_(alert|level)|reuse_sessions|(secure|client)_renegotiat\w+|honor_\w+_order)$`)
)

// IsKey reports whether a key of rabbitmq.conf is one for Parse.
func IsKey(key string) bool { return keys().MatchString(key) }

// Parse parses settings by key. The Config must not be used unless all problems are of the kind setting.Needless.
func Parse(settings map[string]string) (Config, []setting.Note) {
	r := &reader{setting.NewReader(settings)}
	c := Config{
		Chain: r.chain(), Mechanisms: r.mechanisms(), CacheTime: r.milliseconds("auth_cache.cache_ttl", 15*time.Second),
		CertificateName:  r.oneOf("ssl_cert_login_from", "distinguished_name", "common_name", "subject_alternative_name", "subject_alt_name"),
		CertificateIndex: r.number("ssl_cert_login_san_index", 0, 1<<16),
		UncheckedOwners:  r.yes(UncheckedOwnersKey, false),
		TokensOnly:       r.yes("management.disable_basic_auth", false),
	}
	kind := r.oneOf("ssl_cert_login_san_type", "dns", "ip", "email", "uri", "other_name")
	if strings.HasPrefix(c.CertificateName, "subject_") {
		c.CertificateName = kind
	}
	if c.uses(LDAP) {
		c.Directory = r.directory()
	}
	if slices.ContainsFunc(c.Chain, func(s Step) bool { return s.Authz == LDAP }) {
		r.requireAccessQuery()
	}
	if c.uses(HTTP) {
		c.Service = r.service()
	}
	if c.uses(OAuth) {
		c.Tokens = r.tokens()
	} else if c.TokensOnly || r.yes("management.oauth_enabled", false) {
		r.Refuse(map[bool]string{true: "management.disable_basic_auth", false: "management.oauth_enabled"}[c.TokensOnly], "it needs oauth2 in auth_backends")
	}
	r.explainUnused(&c)
	var problems []setting.Note
	for _, note := range r.Notes {
		if note.Kind == setting.Differs {
			c.Notes = append(c.Notes, note)
		} else {
			problems = append(problems, note)
		}
	}
	base.SortStable(problems, func(a, b setting.Note) int { return cmp.Compare(a.Key, b.Key) })
	return c, problems
}

func (c *Config) uses(backend string) bool {
	return slices.ContainsFunc(c.Chain, func(s Step) bool { return s.Authn == backend || s.Authz == backend })
}

// explainUnused adds a problem for each setting that nothing has read.
func (r *reader) explainUnused(c *Config) {
	idle := map[string]bool{
		"auth_ldap.": c.Directory == nil, "auth_http.": c.Service == nil, "auth_oauth2.": c.Tokens == nil,
		"auth_cache.cached_backend": true, "management.oauth_": c.Tokens == nil || c.Tokens.Page == nil,
	}
	for _, key := range r.Unread() {
		kind, why := setting.Unknown, remedyFor(key)
		if unneeded().MatchString(key) {
			kind, why = setting.Needless, "the broker does not need it"
		}
		if prefix, is := strings.CutSuffix(key, ".hostname_verification"); is {
			kind, why = setting.Needless, "the broker checks the host name anyway: if the certificate has another name, put that name in "+prefix+".sni"
		}
		if strings.HasSuffix(key, ".end_session_endpoint") {
			kind, why = setting.Needless, "signing out does not end the session at the provider, but the next sign-in asks for the account"
		}
		for prefix, isIdle := range idle {
			if isIdle && strings.HasPrefix(key, prefix) {
				kind, why = setting.Needless, "it belongs to a way of logging in that is not turned on"
			}
		}
		r.Note(key, kind, why)
	}
}

// remedyFor says what to do about a setting that the broker lacks.
func remedyFor(key string) string {
	switch {
	case strings.HasPrefix(key, "auth_oauth2.oauth_providers."):
		return "the broker uses one provider: name it in auth_oauth2.default_oauth_provider, and remove the others; or check the spelling"
	case strings.HasPrefix(key, "auth_oauth2.resource_servers."):
		return "the broker has one audience: name it in auth_oauth2.resource_server_id, and put its settings directly below auth_oauth2"
	case strings.HasPrefix(key, "management.oauth_resource_servers."):
		return "the page signs in with one client: use management.oauth_client_id and management.oauth_scopes"
	case strings.HasPrefix(key, "auth_backends."):
		return "a step names one backend, or one in .authn and one in .authz: remove the others"
	}
	return "MirrorMQ has no such setting: check its spelling, or remove it"
}

func (r *reader) chain() (chain []Step) {
	for _, place := range r.Below("auth_backends.") {
		chain = append(chain, r.step("auth_backends."+place))
	}
	if len(chain) == 0 {
		return []Step{{Internal, Internal}}
	}
	return chain
}

// step reads one backend, or a pair of them. advanced.config numbers the parts of a pair.
func (r *reader) step(key string) Step {
	both := r.backend(key)
	s := Step{cmp.Or(r.backend(key+".authn", key+".1"), both), cmp.Or(r.backend(key+".authz", key+".2", key+".2.1"), both)}
	s.Authz = cmp.Or(s.Authz, s.Authn)
	const cache = "auth_cache.cached_backend"
	if key != cache && (s.Authn == "cache" || s.Authz == "cache") { // Every remote backend is cached anyway.
		cached := Step{Internal, Internal}
		if r.Has(cache) || len(r.Below(cache+".")) > 0 {
			cached = r.step(cache)
		}
		s.Authn = strings.Replace(s.Authn, "cache", cached.Authn, 1)
		s.Authz = strings.Replace(s.Authz, "cache", cached.Authz, 1)
	}
	switch {
	case s.Authn == "":
		r.RefuseBelow(key, "name the backend that checks logins in "+key+".authn")
	case key == cache && (s.Authn == "cache" || s.Authz == "cache"):
		r.RefuseBelow(key, "the cache can't cache itself")
	case s.Authz == OAuth && s.Authn != OAuth:
		r.RefuseBelow(key, "oauth2 takes rights from a token, so it must check the login too")
	}
	return s
}

// backend returns the backend that the first of the keys names, or "" if none is set.
func (r *reader) backend(keys ...string) string {
	for _, key := range keys {
		if !r.Has(key) {
			continue
		}
		name := strings.TrimPrefix(r.Text(key), "rabbit_auth_backend_")
		if name == "oauth" {
			name = OAuth
		}
		if !slices.Contains([]string{Internal, LDAP, HTTP, OAuth, "cache"}, name) {
			r.Refuse(key, "the backends are internal, ldap, http, oauth2 and cache: move a plugin's rules into a service for the backend http")
			return "unknown"
		}
		return name
	}
	return ""
}

func (r *reader) mechanisms() (offered []string) {
	places := r.Below("auth_mechanisms.")
	for _, place := range places {
		if name := strings.ToUpper(r.Text("auth_mechanisms." + place)); name == Plain || name == AMQPlain || name == External || name == Anonymous {
			offered = append(offered, name)
		} else {
			r.Note("auth_mechanisms."+place, setting.Needless, "the mechanisms are PLAIN, AMQPLAIN, EXTERNAL and ANONYMOUS")
		}
	}
	if len(places) == 0 {
		return []string{Plain, AMQPlain, Anonymous}
	}
	if !slices.ContainsFunc(offered, func(name string) bool { return name != Anonymous }) {
		r.Refuse("auth_mechanisms."+places[0], "no client of AMQP 0-9-1 could log in: add PLAIN, AMQPLAIN or EXTERNAL")
	}
	return offered
}
