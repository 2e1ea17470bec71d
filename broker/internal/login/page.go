package login

import (
	"fmt"
	"net"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"

	sender "github.com/mirrormq/mirrormq/broker/internal/login/remote"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// wellKnownPassword is the password that guest has at first.
const wellKnownPassword = "guest"

// Page is what an HTTP request tells of its sender. The zero value stands for a client that is no web page, and that
// connects directly.
type Page struct {
	Origin string
	// IsTrusted is set if a setting lists the origin, or if IsOwnPage holds.
	IsTrusted bool
	// IsIndirect is set if the function of that name holds. The sender's address then says nothing about the client.
	IsIndirect bool
}

// IsIndirect reports whether a request has come through a proxy from another host, or by a public name.
func IsIndirect(r *http.Request) bool {
	return sender.ForwardedFromElsewhere(r) || isPublicName(r.Host)
}

// privateDomains are the top-level domains in which nobody can register a name.
var privateDomains = []string{".internal", ".local", ".localdomain", ".localhost", ".lan", ".home", ".corp", ".svc", ".test"}

// isPublicName reports whether a stranger may own the name in the header Host. Such an owner can serve a page, and then
// make the name resolve to the broker (DNS rebinding).
func isPublicName(host string) bool {
	name := strings.ToLower((&url.URL{Host: host}).Hostname())
	domain := path.Ext(name)
	return domain != "" && net.ParseIP(name) == nil && !slices.Contains(privateDomains, domain)
}

// IsOwnPage reports whether a page comes from the host by which it addresses the broker. A page with HTTPS can connect
// only with TLS, so the broker's certificate proves the name. Without it, the name must be private.
func IsOwnPage(origin, host string) bool {
	page, err := url.Parse(origin)
	if err != nil || page.Host == "" || !strings.EqualFold(page.Hostname(), (&url.URL{Host: host}).Hostname()) {
		return false
	}
	return page.Scheme == "https" || !isPublicName(host)
}

// isLocal reports whether the page comes from the browser's own machine.
func (p Page) isLocal() bool {
	page, err := url.Parse(p.Origin)
	return err == nil && (page.Scheme == "file" || page.Hostname() == "localhost" || net.ParseIP(page.Hostname()).IsLoopback())
}

// admitPage keeps another site from borrowing a visitor's browser, which reaches the broker, and may hold a login for
// it. Such a page must show a secret of its own.
func (c *Checker) admitPage(id *Identity, given *Credentials) error {
	page, isGuest := given.Page, plainName(id) == users.Guest
	switch {
	case isGuest && page.IsIndirect && c.reach() != Anywhere:
		return errIndirect
	case page.Origin == "" || page.isLocal():
		return nil
	case isGuest && c.reach() == Loopback:
		return fmt.Errorf("the user guest may log in only from a page of localhost, not from one of %.100q", page.Origin)
	case page.IsTrusted:
		return nil
	case given.IsImplicit, given.Certificate != nil, isGuest && given.Password == wellKnownPassword:
		return fmt.Errorf("a page of %.100q must send a password of its own, and not guest's well-known one: "+
			"if you trust that site, list it in allow_origins", page.Origin)
	}
	return nil
}
