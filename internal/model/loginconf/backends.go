package loginconf

import (
	"cmp"
	"encoding/json"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/base/setting"
)

// Directory holds the settings of the backend ldap.
type Directory struct {
	Servers          []string // HOST:PORT
	UseTLS, StartTLS bool
	TLS              TLS
	Timeout          time.Duration // for one request
	DialTimeout      time.Duration // for opening a socket
	// UserDN and UserBind are patterns for a user's entry, and for the name with which the user binds.
	UserDN, UserBind string
	// If LookupAttribute is set, the user's entry is the one below LookupBase whose attribute equals UserDN.
	LookupAttribute, LookupBase string
	GroupBase                   string
	// LookupAs finds the user's entry, and OthersAs runs the queries. They are nil for the user's own account.
	LookupAs, OthersAs     *Account
	Vhost, Resource, Topic *Query
	Tags                   []Case // Case.Value is the tag
}

// UsesClientID reports whether a right may depend on the id of an MQTT client.
func (d *Directory) UsesClientID() bool {
	return d.Vhost.usesClientID() || d.Resource.usesClientID() || d.Topic.usesClientID()
}

// Account is a name and a password for LDAP. The zero value binds anonymously.
type Account struct{ DN, Password string }

func (r *reader) directory() *Directory {
	const p = "auth_ldap."
	const standardTimeout = 2 * time.Second
	d := &Directory{
		UseTLS: r.yes(p+"use_ssl", false), StartTLS: r.yes(p+"use_starttls", false), TLS: r.tls(p + "ssl_options"),
		Timeout: r.timeout(p+"timeout", standardTimeout), DialTimeout: cmp.Or(r.milliseconds(p+"timeout", 0), standardTimeout),
		UserDN:          cmp.Or(r.Text(p+"user_dn_pattern"), "${username}"),
		LookupAttribute: r.Optional(p + "dn_lookup_attribute"), LookupBase: r.Optional(p + "dn_lookup_base"),
		LookupAs: r.account(p + "dn_lookup_bind"), OthersAs: r.account(p + "other_bind"),
		Vhost: r.query(p + "queries.vhost_access"), Resource: r.query(p + "queries.resource_access"), Topic: r.query(p + "queries.topic_access"),
		Tags: r.tagQueries(p + "queries.tags"),
	}
	d.UserBind, d.GroupBase = cmp.Or(r.Optional(p+"user_bind_pattern"), d.UserDN), cmp.Or(r.Optional(p+"group_lookup_base"), d.LookupBase)
	if r.yes(p+"anon_auth", false) {
		r.Note(p+"anon_auth", setting.Differs, "a client's empty password is still refused; for anonymous queries, set auth_ldap.other_bind to anon")
	}
	port := strconv.Itoa(r.number(p+"port", 389, 65535))
	for _, host := range r.List(p + "servers") {
		if strings.Contains(host, "/") || strings.Count(host, ":") == 1 {
			r.RefuseBelow(p+"servers", "want a host alone: auth_ldap.port has the port, and auth_ldap.use_ssl turns TLS on")
		}
		d.Servers = append(d.Servers, net.JoinHostPort(host, port))
	}
	if len(d.Servers) == 0 {
		r.Refuse(p+"servers.1", "ldap needs a server's host")
	}
	if d.LookupAttribute != "" && d.LookupBase == "" {
		r.Refuse(p+"dn_lookup_attribute", "it needs auth_ldap.dn_lookup_base")
	}
	return d
}

// requireAccessQuery refuses a directory that gives the rights, but was never told which. A missing query allows all.
func (r *reader) requireAccessQuery() {
	const vhost, resource = "auth_ldap.queries.vhost_access", "auth_ldap.queries.resource_access"
	if !r.Has(vhost) && !r.Has(resource) {
		r.Refuse(vhost, "without this query, every user of the directory may do everything in every vhost: "+
			"write one, or allow that with "+vhost+" = {constant, true}")
	}
}

func (r *reader) account(key string) *Account {
	a := Account{r.Text(key + ".user_dn"), r.Text(key + ".password")}
	if kind := r.oneOf(key, "as_user", "anon"); a == (Account{}) && kind == "as_user" {
		return nil
	}
	if (a.DN == "") != (a.Password == "") {
		r.RefuseBelow(key, "give both user_dn and password")
	}
	return &a
}

// Service holds the settings of the backend http.
type Service struct {
	Post                         bool
	User, Vhost, Resource, Topic string // URLs
	Timeout                      time.Duration
	TLS                          TLS
}

func (r *reader) service() *Service {
	const p = "auth_http."
	path := func(name string) string {
		return cmp.Or(r.url(checkURL, p+name+"_path"), "http://localhost:8000/auth/"+name)
	}
	return &Service{
		Post: r.oneOf(p+"http_method", "post", "get") == "post", TLS: r.tls(p + "ssl_options"),
		User: path("user"), Vhost: path("vhost"), Resource: path("resource"), Topic: path("topic"),
		Timeout: r.timeout(p+"request_timeout", 5*time.Second),
	}
}

// Tokens holds the settings of the backend oauth2.
type Tokens struct {
	Audience       string
	VerifyAudience bool
	RequireExpiry  bool
	ScopePrefix    string
	ScopeClaims    []string            // the claims that hold scopes
	NameClaims     []string            // the claims that may name the user, the preferred one first
	Aliases        map[string][]string // the scopes that an alias stands for
	Algorithms     []string            // empty for all

	KeyFiles   map[string]string // paths by key id
	KeyTexts   map[string]string // keys in PEM or JSON, by key id
	DefaultKey string
	// Discovery is the URL of the provider's OpenID configuration. KeysURL overrides the one named there.
	Discovery, KeysURL string
	TLS                TLS
	Page               *Page // nil unless people sign in to the page through the provider
	HidesForm          bool  // the page asks for no password
}

// Page holds the settings for signing in to the web page.
type Page struct {
	ClientID, ClientSecret string
	Scopes                 []string
	Discovery              string
	// AuthorizeURL and TokenURL override those of the discovery.
	AuthorizeURL, TokenURL       string
	AuthorizeParams, TokenParams map[string]string
	Passwords                    bool // the page also asks for a name and a password
}

const wellKnown = ".well-known/openid-configuration"

// keycloakScopes is where Keycloak's authorization services put the scopes that they grant.
const keycloakScopes = "authorization.permissions.scopes"

func (r *reader) tokens() *Tokens {
	const p = "auth_oauth2."
	t := &Tokens{
		Audience: r.Text(p + "resource_server_id"), VerifyAudience: r.yes(p+"verify_aud", true), RequireExpiry: r.yes(p+"require_exp", false),
		ScopeClaims: append([]string{"scope", keycloakScopes}, strings.Fields(r.Text(p+"additional_scopes_key"))...),
		NameClaims:  append(r.List(p+"preferred_username_claims"), "sub", "client_id"),
		Aliases:     r.aliases(p + "scope_aliases."),
	}
	t.ScopePrefix = t.Audience + "."
	if r.Has(p + "scope_prefix") {
		t.ScopePrefix = strings.Trim(r.Text(p+"scope_prefix"), `'"`)
	}
	if t.Audience == "" {
		r.Refuse(p+"resource_server_id", "oauth2 needs the audience for which tokens are issued")
	}
	if r.Text(p+"resource_server_type") != "" {
		r.Note(p+"resource_server_type", setting.Differs, "a token's authorization_details give no rights: let the provider issue scopes")
	}
	r.oneOf(p+"scope_pattern_syntax", "wildcard")
	provider := p
	if name := r.Text(p + "default_oauth_provider"); name != "" {
		provider = p + "oauth_providers." + name + "."
	}
	r.provider(t, provider)
	before := len(r.Notes)
	t.Page = r.page(t, provider)
	t.HidesForm = t.Page != nil && !t.Page.Passwords
	// Clients don't depend on the page's sign-in, so its problems close only that way in.
	for i := before; i < len(r.Notes); i++ {
		if note := &r.Notes[i]; note.Kind != setting.Differs {
			note.Kind, note.Why = setting.Differs, "nobody can sign in to the page through the provider: "+note.Why
			t.Page = nil
		}
	}
	return t
}

// provider reads where the keys come from. It also reads the settings below key_config, where
// advanced.config has them.
func (r *reader) provider(t *Tokens, p string) {
	old := p + "key_config."
	t.Algorithms = append(r.List(p+"algorithms"), r.List(old+"algorithms")...)
	t.DefaultKey = r.Text(p+"default_key", old+"default_key")
	t.KeysURL = r.url(CheckProviderURL, p+"jwks_uri", p+"jwks_url", old+"jwks_uri", old+"jwks_url")
	t.TLS = r.tls(p+"https", p+"key_config")
	t.KeyFiles = r.Table(p + "signing_keys.")
	r.typedKeys(t, old+"signing_keys.")
	path, query := cmp.Or(r.Text(p+"discovery_endpoint_path"), wellKnown), encodeQuery(r.Table(p+"discovery_endpoint_params."))
	if issuer := r.url(CheckProviderURL, p+"issuer"); issuer != "" {
		t.Discovery = strings.TrimSuffix(issuer, "/") + "/" + strings.TrimPrefix(path, "/") + query
	}
	if t.Discovery == "" && t.KeysURL == "" && len(t.KeyFiles)+len(t.KeyTexts) == 0 {
		r.Refuse(p+"issuer", "oauth2 needs keys: set issuer, jwks_uri or signing_keys")
	}
	if slices.ContainsFunc(t.Algorithms, func(name string) bool { return !slices.Contains(Algorithms, name) }) {
		r.RefuseBelow(p+"algorithms", "the algorithms are "+strings.Join(Algorithms, ", "))
	}
}

// typedKeys reads the keys of advanced.config: ID.pem_file, ID.pem, ID.json and ID.map.FIELD. An id may have dots.
func (r *reader) typedKeys(t *Tokens, prefix string) {
	t.KeyTexts = map[string]string{}
	fields := map[string]map[string]string{}
	for key, value := range r.Table(prefix) {
		dot := max(strings.LastIndexByte(key, '.'), 0)
		switch id, field, isField := strings.Cut(key, ".map."); {
		case strings.HasPrefix(value, "encrypted:"):
			r.Refuse(prefix+key, "the value is encrypted: write it in plain text")
		case key[dot:] == ".pem_file":
			t.KeyFiles[key[:dot]] = value
		case key[dot:] == ".pem", key[dot:] == ".json":
			t.KeyTexts[key[:dot]] = value
		case !isField:
			r.Refuse(prefix+key, "want {pem, TEXT}, {pem_file, PATH}, {json, TEXT} or {map, FIELDS}")
		case fields[id] == nil:
			fields[id] = map[string]string{field: value}
		default:
			fields[id][field] = value
		}
	}
	for id, key := range fields {
		text, _ := json.Marshal(key) // A map of strings can always be encoded.
		t.KeyTexts[id] = string(text)
	}
}

// Algorithms lists the algorithms with which a token may be signed.
var Algorithms = []string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA", "HS256", "HS384", "HS512"}

// aliases reads three forms: ALIAS = SCOPES; N.alias with N.scope; and advanced.config's ALIAS.N = SCOPE.
func (r *reader) aliases(prefix string) map[string][]string {
	table, aliases := r.Table(prefix), map[string][]string{}
	for _, key := range slices.Sorted(maps.Keys(table)) {
		alias, dot := key, strings.LastIndexByte(key, '.')
		if _, err := strconv.Atoi(key[dot+1:]); dot > 0 && err == nil {
			alias = key[:dot]
		} else if place, is := strings.CutSuffix(key, ".scope"); is {
			alias = table[place+".alias"]
		} else if strings.HasSuffix(key, ".alias") {
			continue
		}
		aliases[alias] = append(aliases[alias], strings.Fields(table[key])...)
	}
	return aliases
}

func (r *reader) page(t *Tokens, provider string) *Page {
	const p = "management.oauth_"
	authorize, token := r.url(CheckProviderURL, provider+"authorization_endpoint"), r.url(CheckProviderURL, provider+"token_endpoint")
	if !r.yes(p+"enabled", false) {
		return nil
	}
	page := &Page{
		ClientID: r.Text(p + "client_id"), ClientSecret: r.Text(p + "client_secret"), Scopes: strings.Fields(cmp.Or(r.Text(p+"scopes"), "openid profile")),
		Discovery: r.url(CheckProviderURL, p+"metadata_url"), AuthorizeURL: authorize, TokenURL: token,
		AuthorizeParams: r.Table(p + "authorization_endpoint_params."), TokenParams: r.Table(p + "token_endpoint_params."),
		Passwords: !r.yes(p+"disable_basic_auth", true),
	}
	if at := r.url(CheckProviderURL, p+"provider_url"); at != "" {
		page.Discovery = cmp.Or(page.Discovery, strings.TrimSuffix(at, "/")+"/"+wellKnown)
	}
	if key := p + "initiated_logon_type"; r.oneOf(key, "sp_initiated", "idp_initiated") == "idp_initiated" {
		r.Refuse(key, "a sign-in begins at the broker: remove the setting, set management.oauth_client_id, and let the portal link to /login/start")
	}
	if page.Discovery = cmp.Or(page.Discovery, t.Discovery); page.ClientID == "" || (page.Discovery == "" && (authorize == "" || token == "")) {
		r.Refuse(p+"enabled", "it needs management.oauth_client_id, and auth_oauth2.issuer or management.oauth_provider_url")
	}
	return page
}

// encodeQuery returns the parameters as the query of a URL, with its question mark.
func encodeQuery(parameters map[string]string) string {
	query := url.Values{}
	for name, value := range parameters {
		query.Set(name, value)
	}
	return strings.TrimSuffix("?"+query.Encode(), "?")
}
