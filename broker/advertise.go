package broker

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
)

// advertised returns the URLs at which clients reach this broker's listeners.
func advertised(c Config, amqp, amqps net.Listener) (urls []string) {
	secureHost := ""
	if c.AdvertiseAMQP != "-" {
		secureHost = c.AdvertiseAMQP
		if host, _, err := net.SplitHostPort(secureHost); err == nil {
			secureHost = host
		}
	}
	for _, l := range []struct {
		scheme, wanted, listens string
		listener                net.Listener
	}{
		{"amqp", c.AdvertiseAMQP, c.AMQP, amqp},
		{"amqps", cmp.Or(c.AdvertiseAMQPS, secureHost), c.AMQPS, amqps},
	} {
		if l.listener == nil || l.wanted == "-" {
			continue
		}
		if host, port := advertisedAddress(c, l.wanted, l.listens, l.listener.Addr()); host != "" {
			urls = append(urls, l.scheme+"://"+net.JoinHostPort(host, port))
		}
	}
	return urls
}

// advertisedAddress returns wanted (HOST or HOST:PORT) if it is set, and otherwise the listener's
// address. For a listener on a wildcard address it uses the host of this broker's backbone. If that
// is unknown or a wildcard too, the host is "".
func advertisedAddress(c Config, wanted, listens string, at net.Addr) (host, port string) {
	if tcp, ok := at.(*net.TCPAddr); ok {
		port = strconv.Itoa(tcp.Port)
	}
	if h, p, err := net.SplitHostPort(wanted); err == nil {
		return h, p
	} else if wanted != "" {
		return strings.Trim(wanted, "[]"), port
	}
	for _, address := range []string{listens, c.Cluster[c.Name]} {
		if host, _, err := net.SplitHostPort(address); err == nil && !everywhere(host) {
			return host, port
		}
	}
	return "", ""
}

// validAdvertised checks the spelling of HOST or HOST:PORT; "" and "-" are fine.
func validAdvertised(address string) error {
	host := strings.Trim(address, "[]")
	if h, p, err := net.SplitHostPort(address); err == nil {
		host = h
		if n, err := strconv.ParseUint(p, 10, 16); err != nil || n == 0 {
			return fmt.Errorf("port %q", p)
		}
	} else if _, err := netip.ParseAddr(host); err != nil && strings.ContainsAny(host, ":/@ ") {
		return errors.New("write HOST or HOST:PORT")
	}
	if address != "" && everywhere(host) {
		return errors.New("clients can't connect to all addresses of a machine")
	}
	return nil
}

// everywhere reports whether host is a wildcard address, which nothing can connect to.
func everywhere(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "" || err == nil && ip.IsUnspecified()
}
