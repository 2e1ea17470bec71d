package brokerurl

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/host/certificates"
)

// Protocol is a URL's scheme without the s for TLS.
type Protocol string

// The protocols of a broker.
const (
	AMQP Protocol = "amqp"
	HTTP Protocol = "http"
)

// Scheme returns the protocol's scheme, with or without TLS.
func (p Protocol) Scheme(secure bool) string {
	if secure {
		return string(p) + "s"
	}
	return string(p)
}

// Name returns the protocol's name for messages, such as "AMQP with TLS".
func (p Protocol) Name(secure bool) string {
	if secure {
		return strings.ToUpper(string(p)) + " with TLS"
	}
	return strings.ToUpper(string(p)) + " without TLS"
}

// Address is one URL of a list.
type Address struct {
	Protocol Protocol // "" if the user wrote no scheme
	TLS      bool
	Vhost    string // "" if the URL names none

	host  string
	port  int
	login *url.Userinfo // nil means guest
	query url.Values
	// whole is the URL for the address's own protocol, if the user's text must be passed on unchanged.
	whole string
	// prefix is the path below which a proxy serves the HTTP API, or "".
	prefix string
}

// schemePorts holds the port of a URL that names none.
var schemePorts = map[string]int{"amqp": 5672, "amqps": 5671, "http": 80, "https": 443}

// tlsParameters lists the query parameters that configure TLS. All schemes share them.
var tlsParameters = []string{"cacertfile", "certfile", "keyfile", "server_name_indication"}

// errUnreadable replaces the errors of net/url, which quote the password.
var errUnreadable = errors.New("it can't be read; in a password write %2F for a /, %40 for an @, %23 for a #, %2C for a comma, and likewise for other special characters")

// Parse reads a URL with the scheme amqp, amqps, http or https, or HOST[:PORT] with an optional login,
// vhost and query. Its errors never quote a password.
func Parse(text string) (Address, error) {
	text = strings.TrimSpace(text)
	if text == "" {
		return Address{}, errors.New("the address is empty")
	}
	if !strings.Contains(text, "://") {
		if _, err := strconv.Atoi(text); err == nil {
			return Address{}, fmt.Errorf("%s is only a port; write 127.0.0.1:%[1]s", text)
		}
		text = "//" + text
	}
	u, err := url.Parse(text)
	// An @ after the host means that a character of the password has ended the host early.
	if err != nil || (u.User == nil && strings.Contains(text, "@") && u.Scheme != "amqp" && u.Scheme != "amqps") {
		return Address{}, errUnreadable
	}
	if u.Scheme != "" && schemePorts[u.Scheme] == 0 {
		return Address{}, errors.New("the scheme must be amqp, amqps, http or https")
	}
	a := Address{
		Protocol: Protocol(strings.TrimSuffix(u.Scheme, "s")), TLS: strings.HasSuffix(u.Scheme, "s"),
		Vhost: strings.TrimPrefix(u.Path, "/"), host: cmp.Or(u.Hostname(), "localhost"), login: u.User, query: u.Query(),
	}
	if u.Port() != "" {
		port, err := strconv.ParseUint(u.Port(), 10, 16)
		if err != nil {
			return Address{}, fmt.Errorf("port %s: the highest port is 65535", u.Port())
		}
		a.port = int(port)
	}
	switch a.Protocol {
	case AMQP:
		a.whole = text
	case HTTP:
		if a.Vhost == "api" || a.Vhost == "api/" { // The user has copied the API's own URL.
			a.Vhost = ""
		}
	default:
		a.TLS = a.port == 5671 || a.port == 15671 || len(a.tlsQuery()) > 0
		if u.Port() == "" {
			a.Protocol = AMQP
		}
	}
	if u.Port() == "" {
		a.port = schemePorts[a.Protocol.Scheme(a.TLS)]
	}
	return a, nil
}

// HostPort returns the address without its login.
func (a Address) HostPort() string { return net.JoinHostPort(a.host, strconv.Itoa(a.port)) }

// User returns the name of the user that logs in.
func (a Address) User() string { return cmp.Or(a.login.Username(), "guest") }

// password follows the AMQP library, for which a missing password is "guest".
func (a Address) password() string {
	if password, has := a.login.Password(); has {
		return password
	}
	return "guest"
}

// String returns the scheme, the host and the port.
func (a Address) String() string {
	if a.Protocol == "" {
		return a.HostPort()
	}
	return a.Protocol.Scheme(a.TLS) + "://" + a.HostPort()
}

// URL returns the URL to connect to, with its login.
// REQUIRES: a.Protocol is set.
func (a Address) URL() string {
	if a.whole != "" {
		return a.whole
	}
	u := url.URL{Scheme: a.Protocol.Scheme(a.TLS), User: url.UserPassword(a.User(), a.password()), Host: a.HostPort(), RawQuery: a.query.Encode()}
	if a.Protocol == HTTP {
		u.RawQuery = a.tlsQuery().Encode()
	} else {
		u.Path, u.RawPath = "/"+a.Vhost, "/"+url.PathEscape(a.Vhost)
	}
	return strings.ReplaceAll(u.String(), ",", "%2C") // A comma separates the URLs of a list.
}

// at returns the address of another listener on the same host.
func (a Address) at(p Protocol, secure bool, port int) Address {
	a.Protocol, a.TLS, a.port, a.whole, a.prefix = p, secure, port, "", ""
	return a
}

func (a Address) tlsQuery() url.Values {
	kept := url.Values{}
	for _, name := range tlsParameters {
		if value := a.query.Get(name); value != "" {
			kept.Set(name, value)
		}
	}
	return kept
}

// TLSConfig returns the TLS settings that a URL's query names.
func TLSConfig(query url.Values) (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: query.Get("server_name_indication")}
	if path := query.Get("cacertfile"); path != "" {
		var err error
		if config.RootCAs, err = certificates.ReadAuthorities(path); err != nil {
			return nil, err
		}
	}
	if cert, key := query.Get("certfile"), query.Get("keyfile"); cert != "" && key != "" {
		pair, err := tls.LoadX509KeyPair(cert, key)
		if err != nil {
			return nil, fmt.Errorf("certfile and keyfile: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}
