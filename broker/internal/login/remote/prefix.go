package remote

import (
	"context"
	"net/http"
	"strings"
)

type prefixKey struct{}

// CutPrefix returns a copy of r whose path lacks the prefix, such as "/mq". It returns false if the path
// is not below the prefix. Escapes in the rest stay, because %2F in a name is no separator.
func CutPrefix(r *http.Request, prefix string) (*http.Request, bool) {
	if !strings.HasPrefix(r.URL.EscapedPath(), prefix+"/") {
		return nil, false
	}
	below := r.Clone(context.WithValue(r.Context(), prefixKey{}, prefix))
	below.URL.Path = strings.TrimPrefix(r.URL.Path, prefix)
	below.URL.RawPath = strings.TrimPrefix(r.URL.RawPath, prefix)
	return below, true
}

// Prefix returns the prefix that CutPrefix has removed, or "". Cookies and redirects need it.
func Prefix(r *http.Request) string {
	prefix, _ := r.Context().Value(prefixKey{}).(string)
	return prefix
}
