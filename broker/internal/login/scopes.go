package login

import (
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// scope is a right from a token: the action, and the patterns of the vhost, the name and the routing key.
// A pattern is percent-encoded, and * matches any text. As in RabbitMQ, a scope without the last pattern
// allows no key of a topic exchange.
type scope []string

var variable = regexp.MustCompile(`\{[^{}/*]+\}`)

func (s scope) String() string { return s[0] + ":" + strings.Join(s[1:], "/") }

// grants returns the rights and the tags that a token's scopes give.
func (t *tokens) grants(c tokenClaims) (scopes []scope, tags []string) {
	var listed []string
	for _, claim := range t.ScopeClaims {
		listed = append(listed, t.scopesAt(map[string]any(c), claim)...)
	}
	for _, alias := range listed {
		listed = append(listed, t.Aliases[alias]...)
	}
	for _, text := range listed {
		text, ours := strings.CutPrefix(text, t.ScopePrefix)
		action, rest, _ := strings.Cut(text, ":")
		switch parts := strings.Split(c.expand(rest), "/"); {
		case !ours:
		case action == "tag":
			tags = append(tags, rest)
		case slices.Contains([]string{"configure", "write", "read"}, action) && (len(parts) == 2 || len(parts) == 3):
			scopes = append(scopes, append(scope{action}, parts...))
		}
	}
	slices.Sort(tags)
	return scopes, slices.Compact(tags)
}

// scopesAt returns the scopes at a path such as realm_access.roles. The path leads through lists, and a
// claim's own name may have dots. An object at its end holds scopes without the prefix, by audience.
func (t *tokens) scopesAt(value any, path string) (found []string) {
	switch v := value.(type) {
	case string:
		if path == "" {
			return strings.Fields(v)
		}
	case []any:
		for _, item := range v {
			if text, is := item.(string); is && path == "" { // The name of a role may have blanks.
				found = append(found, text)
			} else {
				found = append(found, t.scopesAt(item, path)...)
			}
		}
	case map[string]any:
		if path == "" {
			for _, text := range words(v[t.Audience]) {
				found = append(found, t.ScopePrefix+text)
			}
		}
		for name, inner := range v {
			if rest, is := strings.CutPrefix(path+".", name+"."); is && path != "" {
				found = append(found, t.scopesAt(inner, strings.TrimSuffix(rest, "."))...)
			}
		}
	}
	return found
}

// expand replaces each {CLAIM} by the claim's text. The text is escaped, so that it can't be a wildcard.
func (c tokenClaims) expand(pattern string) string {
	return variable.ReplaceAllStringFunc(pattern, func(v string) string {
		if text, is := c[v[1:len(v)-1]].(string); is && v != "{vhost}" {
			return url.QueryEscape(text)
		}
		return v
	})
}

func (s scope) allows(q Question) bool {
	matches := func(pattern, text string) bool {
		if q.Client != "" {
			pattern = strings.ReplaceAll(pattern, "{client_id}", url.QueryEscape(q.Client))
		}
		return matchesWildcards(strings.ReplaceAll(pattern, "{vhost}", url.QueryEscape(q.Vhost)), text)
	}
	return matches(s[1], q.Vhost) && (q.Kind == "" || (s[0] == q.Action.String() && matches(s[2], q.Name) && (!q.Topic || (len(s) > 3 && matches(s[3], q.Key)))))
}

func matchesWildcards(pattern, text string) bool {
	parts := strings.Split(pattern, "*")
	for i, part := range parts {
		literal, err := url.QueryUnescape(part)
		found := false
		switch {
		case err != nil:
		case len(parts) == 1:
			found = text == literal
		case i == 0:
			text, found = strings.CutPrefix(text, literal)
		case i == len(parts)-1:
			found = strings.HasSuffix(text, literal)
		default:
			_, text, found = strings.Cut(text, literal)
		}
		if !found {
			return false
		}
	}
	return true
}
