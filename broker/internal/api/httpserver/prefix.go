package httpserver

import (
	"net/http"
	"net/url"

	webpage "github.com/mirrormq/mirrormq/broker/internal/api/page"
	"github.com/mirrormq/mirrormq/broker/internal/login/remote"
)

// alsoBelow serves the paths of next with and without a prefix. The mux holds those paths that belong
// neither to the API nor to the page.
//
// The prefix is removed only if a known path remains. So even the prefix /api hides no route.
func alsoBelow(prefix string, mux *http.ServeMux, next http.HandlerFunc) http.Handler {
	if prefix == "" {
		return next
	}
	inMux := func(r *http.Request) bool {
		_, pattern := mux.Handler(r)
		return pattern != ""
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		below, isBelow := remote.CutPrefix(r, prefix)
		switch {
		case isBelow && (isAPI(below) || isHelpPage(below) || webpage.Has(below.URL.Path) || inMux(below)):
			next(w, below)
		case r.URL.Path == prefix && !inMux(r) && (!isAPI(r) || isBrowser(r)):
			// The page's links are relative, so its URL must end with a slash.
			to := url.URL{Path: prefix + "/", RawQuery: r.URL.RawQuery}
			http.Redirect(w, r, to.String(), http.StatusMovedPermanently)
		default:
			next(w, r)
		}
	})
}
