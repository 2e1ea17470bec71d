package login

import (
	"fmt"
	"net"
	"net/url"

	"github.com/mirrormq/mirrormq/internal/model/users"
)

// wellKnownPassword is the password that guest has at first.
const wellKnownPassword = "guest"

// Page is the web page for which a browser connects. The zero value stands for a client that is no page.
type Page struct {
	Origin string
	// IsTrusted is set if a setting lists the origin, or if the page has the host by which it addresses the broker.
	IsTrusted bool
}

// isLocal reports whether the page comes from the browser's own machine.
func (p Page) isLocal() bool {
	page, err := url.Parse(p.Origin)
	return err == nil && (page.Scheme == "file" || page.Hostname() == "localhost" || net.ParseIP(page.Hostname()).IsLoopback())
}

// admitPage keeps another site from borrowing a visitor's browser, which reaches the broker, and may hold a login for
// it. Such a page must show a secret of its own.
//
// While guest is bound to loopback, even a trusted page can't use it: any site can make its name resolve to 127.0.0.1.
func (c *Checker) admitPage(id *Identity, given *Credentials) error {
	page, isGuest := given.Page, plainName(id) == users.Guest
	switch {
	case page.Origin == "" || page.isLocal():
		return nil
	case isGuest && !c.remoteGuest.Load():
		return fmt.Errorf("the user guest may log in only from a page of localhost, not from one of %.100q", page.Origin)
	case page.IsTrusted:
		return nil
	case given.IsImplicit, given.Certificate != nil, isGuest && given.Password == wellKnownPassword:
		return fmt.Errorf("a page of %.100q must send a password of its own, and not guest's well-known one: "+
			"if you trust that site, list it in allow_origins", page.Origin)
	}
	return nil
}
