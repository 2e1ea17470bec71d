package protocolconf

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
)

// ParsePathPrefix returns a prefix for the paths of the HTTP API in the form "/a/b", or "" for none. The
// text may have or lack the slashes at its ends.
func ParsePathPrefix(text string) (string, error) {
	prefix := "/" + strings.Trim(text, "/")
	if prefix == "/" {
		return "", nil
	}
	needsEscapes := (&url.URL{Path: prefix}).EscapedPath() != prefix
	isNoName := func(part string) bool { return part == "" || part == "." || part == ".." }
	// A semicolon would end a cookie's path.
	if needsEscapes || slices.ContainsFunc(strings.Split(prefix[1:], "/"), isNoName) || strings.Contains(prefix, ";") {
		return "", fmt.Errorf("path prefix %q: write a plain path, such as /rabbitmq", text)
	}
	return prefix, nil
}
