package login

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-ldap/ldap/v3"
	"golang.org/x/time/rate"

	"github.com/mirrormq/mirrormq/internal/model/loginconf"
)

var (
	errNoEntry   = errors.New("the directory has no such user")
	errNoBase    = errors.New("the directory has no entry")
	errAmbiguous = errors.New("the directory has several users of that name")
	// outages are the results with which a server says that it can't work now.
	outages = []uint16{ldap.LDAPResultBusy, ldap.LDAPResultUnavailable, ldap.LDAPResultOther}
	// badSetups are the results of a bind that blame the broker's connection, not the account.
	badSetups = []uint16{
		ldap.LDAPResultOperationsError, ldap.LDAPResultProtocolError, ldap.LDAPResultAuthMethodNotSupported,
		ldap.LDAPResultStrongAuthRequired, ldap.LDAPResultConfidentialityRequired, ldap.LDAPResultTimeLimitExceeded,
	}
)

// directory is the backend that asks LDAP servers. It opens a connection for each question, so it never
// holds a dead one. The cache makes questions rare.
type directory struct {
	*loginconf.Directory
	tls  *tls.Config
	good atomic.Int64 // the index of the server that answered last
	log  *slog.Logger
	// failedTags limits the log lines about queries for tags that are neither true nor false.
	failedTags rate.Sometimes
}

func newDirectory(config *loginconf.Directory, secure *tls.Config, log *slog.Logger) *directory {
	return &directory{Directory: config, tls: secure, log: log, failedTags: rate.Sometimes{Interval: time.Minute}}
}

// isAnswer reports whether an error concerns only one request, as a referral or a size limit does. The
// server then works, and other requests may succeed.
func isAnswer(err error) bool {
	result, is := errors.AsType[*ldap.Error](err)
	if !is || slices.Contains(outages, result.ResultCode) {
		return false
	}
	// The higher codes come from the library, or from extensions that the broker does not use.
	return result.ResultCode < ldap.LDAPResultOther || result.ResultCode == ldap.ErrorFilterCompile
}

// variables holds the values for a pattern's ${…}.
type variables map[string]string

func variablesOf(user string) variables {
	v := variables{"username": user}
	if domain, name, is := strings.Cut(user, `\`); is {
		v["ad_domain"], v["ad_user"] = domain, name
	}
	return v
}

// fill replaces the variables of a pattern by their escaped values.
func (v variables) fill(pattern string, escape func(string) string) string {
	return loginconf.Placeholder.ReplaceAllStringFunc(pattern, func(p string) string {
		if value, known := v[p[2:len(p)-1]]; known {
			return escape(value)
		}
		return p
	})
}

// check returns an error if a pattern uses a variable that has no value.
func (v variables) check(patterns []string) error {
	for _, pattern := range patterns {
		for _, used := range loginconf.Placeholder.FindAllStringSubmatch(pattern, -1) {
			if _, known := v[used[1]]; !known {
				return fmt.Errorf("%w: %s", errNoValue, used[1])
			}
		}
	}
	return nil
}

func verbatim(text string) string { return text }

// dn fills the pattern of a DN. A pattern such as ${username}@example.com is no DN, and needs no escapes.
func (v variables) dn(pattern string) string {
	parts := strings.Split(pattern, "${user_dn}")
	for i, part := range parts {
		parts[i] = v.fill(part, verbatim)
		if strings.Contains(pattern, "=") {
			parts[i] = v.fill(part, ldap.EscapeDN)
		}
	}
	return strings.Join(parts, v["user_dn"])
}

func (d *directory) login(ctx context.Context, given Credentials) (*Identity, error) {
	id := &Identity{Name: given.User}
	return id, d.withServer(ctx, func(s *session) (err error) {
		id.GivenTags = nil // Another server may have failed halfway.
		if id.DN, err = s.findUser(given); err != nil {
			return err
		}
		v := variablesOf(id.Name)
		v["user_dn"] = id.DN
		if given.Vhost != "" {
			v["vhost"] = given.Vhost
		}
		for _, tag := range d.Tags {
			switch has, err := s.holds(tag.Query, v); {
			case errors.Is(err, ErrUnavailable):
				return err
			case has:
				id.GivenTags = append(id.GivenTags, tag.Value)
			case isAnswer(err):
				d.failedTags.Do(func() {
					d.log.Warn("a tag is not given, because its query failed", "user", id.Name, "tag", tag.Value, "err", err)
				})
			}
		}
		return nil
	})
}

func (d *directory) query(q Question) *loginconf.Query {
	switch {
	case q.Kind == "":
		return d.Vhost
	case q.Topic:
		return d.Topic
	}
	return d.Resource
}

func (d *directory) waits(q Question) bool { return d.query(q).NeedsDirectory() }

func (d *directory) may(ctx context.Context, id *Identity, q Question) error {
	v := variablesOf(id.Name)
	v["user_dn"], v["vhost"] = id.DN, q.Vhost
	if q.Kind != "" {
		v["resource"], v["name"], v["permission"] = string(q.Kind), q.Name, q.Action.String()
	}
	if q.Topic {
		v["resource"], v["routing_key"] = "topic", q.Key
		v["variable_map.username"], v["variable_map.vhost"] = id.Name, q.Vhost
	}
	if q.Client != "" {
		v["client_id"] = q.Client
		if q.Topic {
			v["variable_map.client_id"] = q.Client
		}
	}
	return d.withServer(ctx, func(s *session) error {
		if id.Password != "" && id.Step.Authn == loginconf.LDAP {
			s.user = loginconf.Account{DN: id.DN, Password: id.Password}
			if d.LookupAttribute == "" {
				s.user.DN = v.dn(d.UserBind)
			}
		}
		allowed, err := s.holds(d.query(q), v)
		if err != nil {
			return err
		}
		return allowedIf(allowed)
	})
}

// withServer calls f for one server after another, until one of them has answered.
func (d *directory) withServer(ctx context.Context, f func(*session) error) error {
	first, failures := int(d.good.Load()), []string(nil)
	for i := range d.Servers {
		n := (first + i) % len(d.Servers)
		s := &session{directory: d, ctx: ctx, address: d.Servers[n]}
		err := f(s)
		s.close()
		if !errors.Is(err, ErrUnavailable) {
			d.good.Store(int64(n))
			return err
		}
		failures = append(failures, d.Servers[n]+": "+err.Error())
	}
	return unavailable{errors.New(strings.Join(failures, "; "))}
}

// session is the work for one question at one server. It connects when it first needs the server.
type session struct {
	*directory
	ctx     context.Context
	address string
	user    loginconf.Account // anonymous if the user showed no password
	negated bool              // the current query stands under an odd number of 'not'

	socket  net.Conn
	conn    *ldap.Conn
	bound   loginconf.Account
	release func() bool
}

func (s *session) close() {
	if s.socket != nil {
		s.release()
		_ = s.socket.Close()
		_ = s.conn.Close()
	}
}

// request gives the server the time for one request.
func (s *session) request() (*ldap.Conn, error) {
	if s.socket != nil {
		return s.conn, s.socket.SetDeadline(time.Now().Add(s.Timeout))
	}
	deadline := time.Now().Add(s.Timeout)
	socket, err := (&net.Dialer{Timeout: s.DialTimeout}).DialContext(s.ctx, "tcp", s.address)
	if err != nil {
		return nil, err
	}
	_ = socket.SetDeadline(deadline) // A closed socket fails its first request.
	secure := s.tls.Clone()
	if secure.ServerName == "" {
		secure.ServerName, _, _ = net.SplitHostPort(s.address)
	}
	stream := socket
	if s.UseTLS {
		client := tls.Client(socket, secure)
		stream, err = client, client.HandshakeContext(s.ctx)
	}
	s.socket, s.conn, s.release = socket, ldap.NewConn(stream, s.UseTLS), context.AfterFunc(s.ctx, func() { _ = socket.Close() })
	s.conn.Start()
	if err == nil && s.StartTLS && !s.UseTLS {
		err = s.conn.StartTLS(secure)
	}
	return s.conn, err
}

// bind binds as an account, or as the user if the account is nil. Only the user's own bind can be refused:
// a wrong password of the broker's account is not the user's fault.
func (s *session) bind(as *loginconf.Account) error {
	account := *cmp.Or(as, &s.user)
	if account.Password != "" && account.DN == "" { // The server would take it for an anonymous bind.
		return errNoEntry
	}
	if account == s.bound {
		return nil
	}
	conn, err := s.request()
	if err != nil {
		return unavailable{err}
	}
	_, err = conn.SimpleBind(&ldap.SimpleBindRequest{Username: account.DN, Password: account.Password, AllowEmptyPassword: account.DN == ""})
	switch {
	case err == nil:
		s.bound = account
		return nil
	case as == nil && isAnswer(err) && !ldap.IsErrorAnyOf(err, badSetups...):
		return fmt.Errorf("bind as %q: %w", account.DN, err)
	}
	return unavailable{fmt.Errorf("bind as %q: %w", account.DN, err)}
}

// search returns the entries that match a filter, with one attribute. It wraps errNoBase if the base is missing.
// If the server stops at a limit, search returns the entries so far with the error.
func (s *session) search(as *loginconf.Account, base string, scope int, filter, attribute string) ([]*ldap.Entry, error) {
	if err := s.bind(as); err != nil {
		return nil, err
	}
	conn, err := s.request()
	if err != nil {
		return nil, unavailable{err}
	}
	found, err := conn.Search(&ldap.SearchRequest{BaseDN: base, Scope: scope, Filter: filter, Attributes: []string{attribute}, SizeLimit: maxGroups})
	var entries []*ldap.Entry
	if found != nil {
		entries = found.Entries
	}
	switch {
	case err == nil:
		return entries, nil
	case ldap.IsErrorWithCode(err, ldap.LDAPResultNoSuchObject):
		return nil, fmt.Errorf("%w %q", errNoBase, base)
	case isAnswer(err):
		return entries, fmt.Errorf("search in %q: %w", base, err)
	}
	return nil, unavailable{fmt.Errorf("search in %q: %w", base, err)}
}

// unlessNoBase drops the error of a search for a user whose base is missing, or is no DN.
func unlessNoBase(err error) error {
	if errors.Is(err, errNoBase) || ldap.IsErrorWithCode(err, ldap.LDAPResultInvalidDNSyntax) {
		return nil
	}
	return err
}

const (
	noAttributes = "1.1" // RFC 4511, 4.5.1.8
	anyEntry     = "(objectClass=*)"
)

func equality(attribute, value string) string {
	return "(" + attribute + "=" + ldap.EscapeFilter(value) + ")"
}

// canFindUsers reports whether a search without the user's password shows if the user exists. A server may
// hide its entries from an anonymous search, and a pattern such as ${username}@example.com names no entry.
func canFindUsers(d *loginconf.Directory) bool {
	as := cmp.Or(d.LookupAs, d.OthersAs)
	return as != nil && as.DN != "" && (d.LookupAttribute != "" || strings.Contains(d.UserDN, "="))
}

// findUser checks a user's password, or that a vouched user exists. It returns the user's DN.
func (s *session) findUser(given Credentials) (dn string, err error) {
	v := variablesOf(given.User)
	dn = v.dn(s.UserDN)
	looksFirst, as := s.LookupAttribute != "" && (s.LookupAs != nil || given.vouched), cmp.Or(s.LookupAs, s.OthersAs)
	var found []*ldap.Entry
	lookUp := func(as *loginconf.Account) {
		found, err = s.search(as, s.LookupBase, ldap.ScopeWholeSubtree, equality(s.LookupAttribute, v.fill(s.UserDN, verbatim)), noAttributes)
	}
	switch {
	case looksFirst:
		lookUp(as)
	case given.vouched:
		found, err = s.search(as, dn, ldap.ScopeBaseObject, anyEntry, noAttributes)
	default:
		s.user = loginconf.Account{DN: v.dn(s.UserBind), Password: given.Password}
		if err = s.bind(nil); err != nil || s.LookupAttribute == "" {
			return dn, err
		}
		lookUp(nil)
		if len(found) == 0 {
			return dn, unlessNoBase(err) // The user has bound, but may not read the directory.
		}
	}
	switch {
	case unlessNoBase(err) != nil:
		return "", err
	case len(found) == 0:
		return "", foreign{errNoEntry}
	case len(found) > 1:
		return "", errAmbiguous
	case looksFirst && !given.vouched:
		s.user = loginconf.Account{DN: found[0].DN, Password: given.Password}
		err = s.bind(nil)
	}
	return found[0].DN, err
}
