package links

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/linkkeys"
	"github.com/mirrormq/mirrormq/internal/model/parameters"
)

// hidden stands in for a secret in a parameter's value.
const hidden = "***"

// Patterns are used instead of a URI parser, because older releases stored malformed URIs too.
var (
	queryPassword = regexp.MustCompile(`(?is)([?&][^=&]*password=)[^&]*`)
	credentials   = regexp.MustCompile(`(?s)^(\w+://)?.*@`)
)

// IsComponent reports whether parameters of a component define shovels or federation links.
func IsComponent(component string) bool {
	return component == parameters.ShovelComponent || component == parameters.UpstreamComponent || component == parameters.UpstreamSetComponent
}

// HideSecrets returns a parameter's value with *** in place of the credentials of all URIs. Unlike
// RedactURI, it leaves this *** as a mark. If a tool later writes the value back, CheckNotHidden
// recognizes the mark.
func HideSecrets(p parameters.Parameter) string {
	changed := false
	value := mapURIs(p, func(uri string) string {
		shown := credentials.ReplaceAllString(queryPassword.ReplaceAllString(uri, "${1}"+hidden), "${1}"+hidden+"@")
		changed = changed || shown != uri
		return shown
	})
	if !changed {
		return p.Value
	}
	text, _ := json.Marshal(value) // The value was decoded from JSON.
	return string(text)
}

// CheckNotHidden returns a problem if a URI of the parameter came from HideSecrets, and "" otherwise.
func CheckNotHidden(p parameters.Parameter) (problem string) {
	mapURIs(p, func(uri string) string {
		if strings.Contains(uri, "://"+hidden+"@") || strings.Contains(strings.ToLower(uri)+"&", "password="+hidden+"&") {
			problem = "a URI has " + hidden + " in place of its credentials: give the URI with its real user and password"
		}
		return uri
	})
	return problem
}

// KeepSecrets returns p's value with the stored value of each key that still reads as HideSecrets shows
// it. A changed URI gets no secret, or a user could send the secret to any host. Neither does another
// owner, who could use the stored login to read any queue at the other end.
func KeepSecrets(p, stored parameters.Parameter) string {
	var given, shown, kept map[string]any
	if p.Owner != stored.Owner || CheckNotHidden(p) == "" ||
		!linkkeys.DecodeJSON(p.Value, &given) || !linkkeys.DecodeJSON(HideSecrets(stored), &shown) || !linkkeys.DecodeJSON(stored.Value, &kept) {
		return p.Value
	}
	for key, value := range given {
		if strings.HasSuffix(key, "uri") && fmt.Sprintf("%q", value) == fmt.Sprintf("%q", shown[key]) {
			given[key] = kept[key]
		}
	}
	text, _ := json.Marshal(given) // The value was decoded from JSON.
	return string(text)
}

// mapURIs decodes the value of a link's parameter, and replaces each text that may be a URI with the
// result of change. It returns nil for other parameters.
func mapURIs(p parameters.Parameter, change func(uri string) string) (value any) {
	if !IsComponent(p.Component) || !linkkeys.DecodeJSON(p.Value, &value) {
		return nil
	}
	var walk func(value any, isURI bool) any
	walk = func(value any, isURI bool) any {
		switch v := value.(type) {
		case string:
			if isURI || strings.Contains(v, "://") {
				return change(v)
			}
		case []any:
			for i := range v {
				v[i] = walk(v[i], isURI)
			}
		case map[string]any:
			for key := range v {
				v[key] = walk(v[key], strings.HasSuffix(key, "uri") || strings.HasSuffix(key, "uris"))
			}
		}
		return value
	}
	return walk(value, false)
}
