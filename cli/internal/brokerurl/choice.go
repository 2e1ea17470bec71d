package brokerurl

import (
	"cmp"
	"net/url"
	"os"
	"strings"

	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/host/places"
)

// This file holds the rule that chooses every command's brokers and vhost. docs/reference/scripting.md states it
// for users.

// Choice holds the brokers that the user has named for each protocol. Both lists are the same if the user has named one.
type Choice struct{ AMQP, HTTP *List }

// For returns the list for a protocol.
func (c Choice) For(want Protocol) *List {
	if want == HTTP {
		return c.HTTP
	}
	return c.AMQP
}

// Choose returns the brokers of a command. The arguments hold the values of --url and --api on the command line, or "".
// The flags replace the variables, and the variables replace the default addresses. The caller must call Choice.Check
// before it changes anything.
func Choose(typedURL, typedAPI string) (Choice, error) {
	urls := setting{"--url", typedURL, typedURL != ""}
	apis := setting{"--api", typedAPI, typedAPI != ""}
	if !urls.isSet && !apis.isSet {
		urls, apis = variable(URLVariable), variable(APIVariable)
	}
	if !urls.isSet && !apis.isSet {
		return local(os.Getenv(LoginVariable))
	}
	return choiceOf(urls, apis)
}

// setting is a flag or a variable that holds addresses. An empty one is an error: a script's unset variable must not
// select another broker.
type setting struct {
	name, value string
	isSet       bool
}

func variable(name string) setting {
	value, isSet := os.LookupEnv(name)
	return setting{name, value, isSet}
}

// choiceOf parses two settings. If only one is set, it serves both protocols.
func choiceOf(urls, apis setting) (c Choice, err error) {
	if urls.isSet {
		if c.AMQP, err = parseList(urls.name, urls.value); err != nil {
			return Choice{}, err
		}
	}
	if apis.isSet {
		if c.HTTP, err = parseAPISetting(apis); err != nil {
			return Choice{}, err
		}
	}
	return Choice{AMQP: cmp.Or(c.AMQP, c.HTTP), HTTP: cmp.Or(c.HTTP, c.AMQP)}, nil
}

// parseAPISetting is like ParseAPIs, but refuses a path that ParseAPIs would drop.
func parseAPISetting(apis setting) (*List, error) {
	for _, text := range split(apis.value) {
		if a, err := Parse(text); err == nil && a.Protocol != HTTP && cmp.Or(a.Vhost, "/") != "/" {
			return nil, exit.Errorf(exit.Usage, "name a vhost with --vhost; write http:// or https:// for a proxy's prefix",
				"%s names no vhost, but has the path %q", apis.name, a.Vhost)
		}
	}
	return ParseAPIs(apis.name, apis.value)
}

// local returns the default addresses. The login is USER:PASSWORD, or "" for guest.
func local(login string) (Choice, error) {
	c, err := choiceOf(setting{"--url", places.Local.AMQP, true}, setting{"--url", places.Local.API, true})
	if err != nil || login == "" {
		return c, err
	}
	user, password, isPair := strings.Cut(login, ":")
	if !isPair || user == "" {
		return Choice{}, exit.Usagef("%s: write USER:PASSWORD", LoginVariable)
	}
	for _, l := range []*List{c.AMQP, c.HTTP} {
		l.Source = LoginVariable
		l.Addresses[0].login, l.Addresses[0].whole = url.UserPassword(user, password), ""
	}
	return c, nil
}

// VhostOfURL returns the vhost that --url names, or else URLVariable. It returns "" if that setting names none. The
// argument is the value of --url on the command line, or "". An API's address names no vhost, so it replaces none.
func VhostOfURL(typedURL string) (string, error) {
	urls := variable(URLVariable)
	if typedURL != "" {
		urls = setting{"--url", typedURL, true}
	}
	if urls.value == "" {
		return "", nil
	}
	l, err := parseList(urls.name, urls.value)
	if err != nil {
		return "", err
	}
	first := l.Addresses[0].Vhost
	for _, a := range l.Addresses {
		if one, other := cmp.Or(first, "/"), cmp.Or(a.Vhost, "/"); one != other { // The vhost would depend on which broker is up.
			return "", exit.Errorf(exit.Usage, "end each address with the same vhost, or give --vhost", "%s names two vhosts, %q and %q", urls.name, one, other)
		}
	}
	return first, nil
}
