// Package page serves the operators' web page. Its static files are built from the directory "web".
// The page fetches all its data from the HTTP API.
package page

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"fmt"
	"net/http"
	"strings"
	"sync"
)

//go:embed built
var built embed.FS

// policy is the Content Security Policy. It forbids the page to load anything from other origins, and
// forbids other pages to embed this page in a frame.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// file is one static file of the page.
type file struct {
	kind          string
	plain, packed []byte // the content, uncompressed and compressed with gzip
	tag           string
}

var kinds = map[string]string{
	"html": "text/html; charset=utf-8", "js": "text/javascript; charset=utf-8", "css": "text/css; charset=utf-8",
	"svg": "image/svg+xml", "txt": "text/plain; charset=utf-8",
}

// files returns the page's files by URL path. Each is loaded at its first request, so that a broker whose
// page nobody opens keeps no copy in memory.
var files = sync.OnceValue(func() map[string]func() *file {
	entries, err := built.ReadDir("built")
	if err != nil {
		panic(fmt.Sprintf("page: the embedded directory can't be read: %v", err))
	}
	all := make(map[string]func() *file, len(entries))
	for _, entry := range entries {
		all["/"+entry.Name()] = sync.OnceValue(func() *file { return load(entry.Name()) })
	}
	all["/"] = all["/index.html"]
	return all
})

func load(name string) *file {
	text, err := built.ReadFile("built/" + name)
	if err != nil {
		panic(fmt.Sprintf("page: embedded file %s can't be read: %v", name, err))
	}
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write(text) // Writes to a buffer can't fail.
	_ = w.Close()
	sum := sha256.Sum256(text)
	return &file{kinds[name[strings.LastIndexByte(name, '.')+1:]], text, packed.Bytes(), `"` + hex.EncodeToString(sum[:8]) + `"`}
}

// Has reports whether the page has a file at a URL's path.
func Has(path string) bool { return files()[path] != nil }

// Handler serves the page's files without authentication, and passes all other requests to the given
// handler.
func Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		loaded := files()[r.URL.Path]
		if loaded == nil || (r.Method != http.MethodGet && r.Method != http.MethodHead) {
			next.ServeHTTP(w, r)
			return
		}
		f, h := loaded(), w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cache-Control", "no-cache") // Browsers revalidate, and get 304 until a new release changes the file.
		h.Set("Vary", "Accept-Encoding")
		h.Set("ETag", f.tag)
		if r.Header.Get("If-None-Match") == f.tag {
			w.WriteHeader(http.StatusNotModified)
			return
		}
		h.Set("Content-Type", f.kind)
		text := f.plain
		if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
			h.Set("Content-Encoding", "gzip")
			text = f.packed
		}
		if r.Method == http.MethodGet {
			_, _ = w.Write(text) // An error means that the client is gone.
		}
	})
}
