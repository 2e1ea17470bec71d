package tlsconf

import (
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/base/setting"
)

// readWithHosts reads a listener's options, and those that sni_hosts replaces for some host names.
func (r *reader) readWithHosts() {
	sections := r.hostSections()
	unread := reader{Options: Options{Files: r.Files}, options: maps.Clone(r.options)}
	r.read()
	if len(sections) == 0 {
		return
	}
	r.Hosts = map[string]Options{}
	for name, section := range base.InKeyOrder(sections) {
		host := reader{Options: unread.Options, options: maps.Clone(unread.options)}
		host.overlay(section)
		host.read()
		r.Hosts[name] = host.Options
		for _, note := range host.Notes {
			if !slices.Contains(r.Notes, note) {
				r.Notes = append(r.Notes, note)
			}
		}
	}
	r.Notes = slices.DeleteFunc(r.Notes, func(n setting.Note) bool { return n.Kind == setting.Needless }) // Another host may need the option.
}

// hostSections takes the entries of sni_hosts, and returns them by host and option.
func (r *reader) hostSections() map[string]map[string][]entry {
	sections := map[string]map[string][]entry{}
	for _, e := range r.options["sni_hosts"] {
		host, option := SplitHost(e.key)
		if host == "" {
			r.Notes = append(r.Notes, setting.Note{Key: e.key, Kind: setting.Unknown, Why: "write sni_hosts.HOST.OPTION, with an option such as certfile"})
			continue
		}
		if sections[host] == nil {
			sections[host] = map[string][]entry{}
		}
		sections[host][option] = append(sections[host][option], e)
	}
	delete(r.options, "sni_hosts")
	return sections
}

// SplitHost returns the host, in lower case, and the option of a key below sni_hosts. Both are "" for other keys.
// A host has dots too, so the option is the last word that names one.
func SplitHost(key string) (host, option string) {
	applied := []string{
		"certfile", "keyfile", "password", "cacertfile", "verify", "fail_if_no_peer_cert",
		"versions", "ciphers", "eccs", "supported_groups", "reuse_sessions",
	}
	_, rest, _ := strings.Cut(key, "sni_hosts.")
	parts := strings.Split(rest, ".")
	for i, word := range slices.Backward(parts) {
		if kind, _ := whyUnread(word); kind != setting.Unknown || slices.Contains(applied, word) {
			return strings.ToLower(strings.Join(parts[:i], ".")), word
		}
	}
	return "", ""
}
