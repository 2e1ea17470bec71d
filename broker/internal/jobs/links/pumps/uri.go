package pumps

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
	"time"
)

const (
	// The defaults of the query options heartbeat and connection_timeout. RabbitMQ waits 60 s for a
	// connection; a shorter wait lets a link get to the next URI of its list sooner.
	defaultHeartbeat         = 10 * time.Second
	defaultConnectionTimeout = 10 * time.Second
	// maxURIs limits the number of URIs for one end of a link, because an attempt to connect may wait
	// for each URI in turn.
	maxURIs = 64
)

// endpoint is a parsed AMQP URI. The syntax and the query options are RabbitMQ's; as there, unknown
// options are ignored.
type endpoint struct {
	redacted       string // the URI without user, password and query
	secure         bool   // amqps
	host, port     string // both are empty for this cluster
	user, password string
	hasLogin       bool
	Vhost          string // empty if the URI names none

	heartbeat, timeout   time.Duration
	channelMax, frameMax int
	mechanisms           []string // in upper case
	tls                  tlsOptions
	query                url.Values
}

func (e *endpoint) IsLocal() bool   { return e.host == "" }
func (e *endpoint) address() string { return net.JoinHostPort(e.host, e.port) }

// LocalURI returns the URI of a vhost of this cluster.
func LocalURI(vhost string) string { return "amqp:///" + url.PathEscape(vhost) }

// NameOneVhost reports whether all of a shovel's URIs name the same vhost at the same address.
func NameOneVhost(uris []string) bool {
	places := make(map[[2]string]bool)
	for _, uri := range uris {
		e, err := parseAddress(uri)
		if err != nil {
			return false
		}
		places[[2]string{e.address(), cmp.Or(e.Vhost, "/")}] = true
	}
	return len(places) == 1
}

// RedactURI returns a URI without its user, password and query. Nothing of an invalid URI is shown,
// because any part of it may be a misplaced password.
func RedactURI(uri string) string {
	e, err := parseAddress(uri)
	if err != nil {
		return "(invalid URI)"
	}
	return e.redacted
}

// ParseURI parses an AMQP URI. Its errors never quote the URI.
func ParseURI(uri string) (*endpoint, error) {
	e, err := parseAddress(uri)
	if err != nil {
		return nil, err
	}
	return e, e.parseQuery()
}

// parseAddress parses a URI, but does not interpret the query options.
func parseAddress(uri string) (*endpoint, error) {
	scheme, rest, _ := strings.Cut(uri, "://")
	if scheme = strings.ToLower(scheme); scheme != "amqp" && scheme != "amqps" {
		return nil, errors.New("it must begin with amqp:// or amqps://")
	}
	// An @ after the host means that a special character has cut the password short. The rest of the
	// password would then pass for the host or the vhost.
	end := strings.IndexAny(rest, "/?")
	u, err := url.Parse(scheme + "://" + escapeLogin(rest))
	if err != nil || strings.Contains(rest, "#") || (end >= 0 && strings.Contains(rest[end:], "@")) {
		return nil, errors.New("expected amqp://USER:PASSWORD@HOST:PORT/VHOST, with special characters percent-encoded")
	}
	e := &endpoint{
		redacted: scheme + "://" + u.Host + u.EscapedPath(), secure: scheme == "amqps",
		host: u.Hostname(), port: u.Port(), Vhost: strings.TrimPrefix(u.Path, "/"),
		user: "guest", password: "guest", hasLogin: u.User != nil,
	}
	if strings.Count(u.EscapedPath(), "/") > 1 {
		return nil, errors.New("write a slash in the vhost as %2F")
	}
	if len(e.Vhost) > MaxName {
		return nil, fmt.Errorf("the vhost is longer than %d bytes", MaxName)
	}
	if e.query, err = url.ParseQuery(u.RawQuery); err != nil {
		return nil, errors.New("the query is not of the form NAME=VALUE&NAME=VALUE")
	}
	if name := u.User.Username(); name != "" {
		e.user = name
	}
	if password, ok := u.User.Password(); ok {
		e.password = password
	}
	return e, e.completePort()
}

// escapeLogin percent-encodes the user and the password at the start of a URI without its scheme. RabbitMQ
// accepts characters there that url.Parse refuses, such as ^.
func escapeLogin(rest string) string {
	var escaped []byte
	at := max(strings.LastIndex(rest, "@"), 0)
	for _, c := range []byte(rest[:at]) {
		if strings.IndexByte("%:0123456789abcdefABCDEF", c) >= 0 {
			escaped = append(escaped, c)
		} else {
			escaped = fmt.Appendf(escaped, "%%%02X", c)
		}
	}
	return string(escaped) + rest[at:]
}

// completePort checks the port, or fills in the scheme's default.
func (e *endpoint) completePort() error {
	switch {
	case e.IsLocal() && e.port != "":
		return errors.New("a port needs a host")
	case e.IsLocal():
	case e.port == "" && e.secure:
		e.port = "5671"
	case e.port == "":
		e.port = "5672"
	default:
		if n, err := strconv.ParseUint(e.port, 10, 16); err != nil || n == 0 {
			return errors.New("the port must be a number from 1 to 65535")
		}
	}
	return nil
}

func (e *endpoint) parseQuery() error {
	var problem error
	number := func(name string, fallback, most int) int {
		if !e.query.Has(name) {
			return fallback
		}
		n, err := strconv.Atoi(e.query.Get(name))
		if err != nil || n < 0 || n > most {
			problem = fmt.Errorf("%s must be a whole number from 0 to %d", name, most)
		}
		return n
	}
	e.heartbeat = time.Duration(number("heartbeat", int(defaultHeartbeat/time.Second), 1<<16-1)) * time.Second
	e.timeout = cmp.Or(time.Duration(number("connection_timeout", 0, 1<<31-1))*time.Millisecond, defaultConnectionTimeout)
	e.channelMax, e.frameMax = number("channel_max", 0, 1<<16-1), number("frame_max", 0, 1<<31-1)
	if problem != nil {
		return problem
	}
	for _, name := range e.query["auth_mechanism"] {
		name = strings.ToUpper(name)
		if name != "PLAIN" && name != "AMQPLAIN" && name != "EXTERNAL" {
			return errors.New("auth_mechanism must be plain, amqplain or external")
		}
		e.mechanisms = append(e.mechanisms, name)
	}
	e.tls, problem = parseTLSOptions(e.query)
	return problem
}

// CheckURIs checks a parameter's URI, or list of URIs, as decoded from JSON. Only administrators may
// use URIs that name files on the broker's machine. The returned problem is worded to follow the name
// of the JSON key, as in "<key> must be a URI or a list of URIs".
func CheckURIs(value any, isAdministrator bool) (uris []string, problem string) {
	list, isList := value.([]any)
	if !isList {
		list = []any{value}
	}
	if len(list) == 0 || len(list) > maxURIs {
		return nil, fmt.Sprintf("must list between 1 and %d URIs", maxURIs)
	}
	for i, item := range list {
		uri, ok := item.(string)
		if !ok {
			return nil, "must be a URI or a list of URIs"
		}
		e, err := ParseURI(uri)
		if err == nil && e.tls.namesFiles() && !isAdministrator {
			err = errFilesNeedAdministrator
		}
		switch {
		case err != nil && isList:
			return nil, fmt.Sprintf("has an invalid URI at position %d: %v", i+1, err)
		case err != nil:
			return nil, fmt.Sprintf("is not a valid URI: %v", err)
		}
		uris = append(uris, uri)
	}
	return uris, ""
}
