package oldbroker

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
)

// The hosted services that need special handling.
const (
	amazonMQ  = "Amazon MQ"
	cloudAMQP = "CloudAMQP"
)

// apiAddress is one address of the management API.
type apiAddress struct {
	base           string // the URL up to "/api/", without a login and without a final slash
	user, password string
	tls            *pumps.Remote // holds the TLS options of the URL's query; nil without a query
}

// serviceOf returns the hosted service that a host name belongs to, or "".
func serviceOf(host string) string {
	switch host = strings.TrimSuffix(strings.ToLower(host), "."); {
	case strings.HasSuffix(host, ".cloudamqp.com"):
		return cloudAMQP
	case strings.Contains(host, ".mq.") && (strings.HasSuffix(host, ".amazonaws.com") || strings.HasSuffix(host, ".on.aws")):
		return amazonMQ
	}
	return ""
}

// deriveAPI returns the usual URL of the management API beside an AMQP listener.
//
// It makes no guess for an unusual AMQP port. The usual HTTP port of such a host often belongs to another
// broker, which must not get the password. An amqps URI never leads to plain HTTP.
func deriveAPI(host, port string, secure bool) (string, error) {
	switch {
	case serviceOf(host) != "":
		return "https://" + host, nil
	case secure && port == "5671":
		return "https://" + net.JoinHostPort(host, "15671"), nil
	case !secure && port == "5672":
		return "http://" + net.JoinHostPort(host, "15672"), nil
	}
	return "", fmt.Errorf("the old broker has the unusual AMQP port %s, so the address of its management API is unknown: give the API's URL (--from-api)", port)
}

// parseAPI parses the URL of a management API. Its errors never quote the URL.
func parseAPI(text string) (apiAddress, error) {
	scheme, rest, _ := strings.Cut(text, "://")
	if scheme = strings.ToLower(scheme); scheme != "http" && scheme != "https" {
		return apiAddress{}, errors.New("it must begin with http:// or https://")
	}
	// An @ after the host means that a special character has cut the password short.
	end := strings.IndexAny(rest, "/?#")
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || (u.RawQuery != "" && scheme != "https") || (end >= 0 && strings.Contains(rest[end:], "@")) {
		return apiAddress{}, errors.New("expected http://USER:PASSWORD@HOST:PORT/PREFIX, with special characters percent-encoded")
	}
	if n, err := strconv.ParseUint(u.Port(), 10, 16); u.Port() != "" && (err != nil || n == 0) {
		return apiAddress{}, errors.New("the port must be a number from 1 to 65535")
	}
	prefix := strings.TrimSuffix(strings.TrimRight(u.EscapedPath(), "/"), "/api")
	address := apiAddress{base: scheme + "://" + u.Host + prefix, user: u.User.Username()}
	address.password, _ = u.User.Password()
	if u.RawQuery != "" {
		options, err := pumps.ParseRemote("amqps://" + u.Host + "?" + u.RawQuery)
		if err != nil {
			return apiAddress{}, err
		}
		address.tls = &options
	}
	return address, nil
}

// SplitAPIs splits a list of URLs at the commas before a scheme. Other commas may belong to a password.
func SplitAPIs(list string) (urls []string) {
	for i, part := range strings.Split(list, ",") {
		if i == 0 || strings.HasPrefix(part, "http://") || strings.HasPrefix(part, "https://") {
			urls = append(urls, part)
		} else {
			urls[len(urls)-1] += "," + part
		}
	}
	return urls
}

// givenAPIs returns the addresses of the config.
func (c *Client) givenAPIs() (addresses []apiAddress, err error) {
	for _, text := range SplitAPIs(c.config.API) {
		address, err := parseAPI(text)
		if err != nil {
			return nil, fmt.Errorf("the URL of the old broker's management API is invalid: %w", err)
		}
		if c.HasAMQP() && (address.user == "" || (address.user == c.amqpUser() && address.password == "")) {
			address.user, address.password = c.remotes[0].Login()
		}
		if address.user == "" {
			return nil, errors.New("the URL of the old broker's management API has no login: write http://USER:PASSWORD@HOST:PORT")
		}
		addresses = append(addresses, address)
	}
	if len(addresses) > maxURIs {
		return nil, fmt.Errorf("the old broker's management API has %d URLs: give at most %d", len(addresses), maxURIs)
	}
	return addresses, nil
}

// findAPIs returns the given addresses of the management API, or else one derived address for each node.
func (c *Client) findAPIs() ([]apiAddress, error) {
	if c.config.API != "" {
		return c.givenAPIs()
	}
	addresses := make([]apiAddress, len(c.remotes))
	for i, remote := range c.remotes {
		base, err := deriveAPI(remote.Address())
		if err != nil {
			return nil, err
		}
		addresses[i].base = base
		addresses[i].user, addresses[i].password = remote.Login()
	}
	return addresses, nil
}
