// Package remote tells where an HTTP request comes from, even behind a proxy. It owns the reading of
// proxy headers, and has no state.
//
// Any client can send proxy headers. The broker therefore uses them only to restrict a client's
// rights, and never takes the client's address from them. If it did, an attacker could claim a new
// address for each guessed password.
package remote

import (
	"cmp"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// Addr returns the client's address. An invalid address becomes 0.0.0.0, which grants nothing.
//
// It also replaces a loopback address by 0.0.0.0 if a proxy header or the Host header names another
// host. The check of Host prevents DNS rebinding: an attacker can point a host name to this machine,
// and a browser then treats the attacker's page and the broker's page as the same origin.
func Addr(r *http.Request) net.Addr {
	ap, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil || (ap.Addr().Unmap().IsLoopback() && (!namesLoopback(r.Host) || ForwardedFromElsewhere(r))) {
		return &net.TCPAddr{IP: net.IPv4zero}
	}
	return net.TCPAddrFromAddrPort(ap)
}

// namesLoopback reports whether the host is a loopback address or "localhost", so that its meaning
// does not depend on DNS. The host may include a port.
func namesLoopback(host string) bool {
	ip, err := netip.ParseAddr(host) // Proxies write IPv6 addresses without brackets.
	if err != nil {
		host = (&url.URL{Host: host}).Hostname()
		ip, err = netip.ParseAddr(host)
	}
	return strings.EqualFold(host, "localhost") || (err == nil && ip.Unmap().IsLoopback())
}

// ForwardedFromElsewhere reports whether a proxy names any client or host other than loopback.
func ForwardedFromElsewhere(r *http.Request) bool {
	named := slices.Concat(proxyValues(r, "for"), proxyValues(r, "host"), headerItems(r, "X-Real-IP"))
	return slices.ContainsFunc(named, func(host string) bool { return !namesLoopback(host) })
}

// OverHTTPS reports whether the client uses TLS, to the broker or to a proxy.
func OverHTTPS(r *http.Request) bool {
	if protocols := proxyValues(r, "proto"); len(protocols) > 0 {
		return strings.EqualFold(protocols[0], "https")
	}
	return r.TLS != nil
}

// Host returns the host that the client has named, to the broker or to a proxy.
func Host(r *http.Request) string { return cmp.Or(append(proxyValues(r, "host"), r.Host)...) }

// proxyValues returns the values of X-Forwarded-NAME, and of the parameter NAME in Forwarded (RFC 7239).
func proxyValues(r *http.Request, name string) []string {
	values := headerItems(r, "X-Forwarded-"+name)
	for _, item := range headerItems(r, "Forwarded") {
		if key, value, _ := strings.Cut(item, "="); strings.EqualFold(key, name) {
			values = append(values, strings.Trim(value, `"`))
		}
	}
	return values
}

// headerItems splits all lines of a header at commas, semicolons and blanks.
func headerItems(r *http.Request, name string) []string {
	return strings.FieldsFunc(strings.Join(r.Header.Values(name), ","), func(c rune) bool { return strings.ContainsRune(",; \t", c) })
}
