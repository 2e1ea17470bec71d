package page

import (
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestThePageIsServedToBrowsers(t *testing.T) {
	h := Handler(http.NotFoundHandler())
	get := func(path string, header ...string) *httptest.ResponseRecorder {
		r := httptest.NewRequest("GET", path, nil)
		for i := 0; i < len(header); i += 2 {
			r.Header.Set(header[i], header[i+1])
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w
	}
	first := get("/")
	if first.Code != 200 || !strings.Contains(first.Body.String(), `src="page.js"`) || !strings.Contains(first.Header().Get("Content-Security-Policy"), "default-src 'none'") {
		t.Errorf("GET / answered %d with the headers %v and the body %.200s, want 200, page.js and a Content-Security-Policy", first.Code, first.Header(), first.Body)
	}
	if w := get("/", "If-None-Match", first.Header().Get("ETag")); w.Code != 304 || w.Body.Len() > 0 {
		t.Errorf("GET / with the ETag: got status %d and %d bytes, want an empty 304", w.Code, w.Body.Len())
	}
	size := 0
	for _, path := range []string{"/", "/page.js", "/page.css", "/icon.svg"} {
		w := get(path, "Accept-Encoding", "gzip, br")
		size += w.Body.Len()
		packed, err := gzip.NewReader(w.Body)
		if err != nil {
			t.Fatalf("%s is not valid gzip: %v", path, err)
		}
		if text, err := io.ReadAll(packed); err != nil || string(text) != get(path).Body.String() {
			t.Errorf("%s: the gzip response differs from the plain response (error %v)", path, err)
		}
	}
	if size > 100_000 {
		t.Errorf("a first view loads %d bytes of static files, want at most 100,000", size)
	}
	whole := 0
	for path, f := range files() {
		if path != "/" { // That is a second address of index.html.
			whole += len(f().plain)
		}
	}
	if whole >= 250_000 {
		t.Errorf("the page's files have %d bytes before compression, want less than 250,000", whole)
	}
	if w := get("/licenses.txt"); !strings.Contains(w.Body.String(), "MIT") {
		t.Errorf("/licenses.txt is %.200s, want it to contain the MIT licence", w.Body)
	}
	if w := get("/elsewhere"); w.Code != 404 {
		t.Errorf("GET of an unknown path: got status %d, want 404", w.Code)
	}
}
