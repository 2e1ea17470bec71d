package lint

import (
	"maps"
	"slices"
	"testing"
)

// withoutTests lists the production packages that decide nothing, and so need no tests of their own.
var withoutTests = map[string]string{
	"broker/internal/storage/queuegroup/measuring": "it only reads the messages that queue.Unmeasured lists, and needs a whole group for that",
	"broker/internal/protocol/servers":             "it only starts the servers, as each test of a whole broker does",
	"internal/host/network":                        "it only passes calls on to package net",
	"internal/host/places":                         "it only lists defaults",
	"internal/trips":                               "it only calls a client library, and needs a whole broker for that",
	"bench/peer":                                   "it has the brokers that the benchmarks compare with",
}

// A test of whole brokers rarely reaches a package's rare cases, and doesn't say which package is at fault.
// A package main only calls other packages.
func TestEachPackageHasTestsOfItsOwn(t *testing.T) {
	production, tested := make(map[string]bool), make(map[string]bool)
	for _, s := range sources(t) {
		switch {
		case s.test:
			tested[s.room] = true
		case s.file.Name.Name != "main" && !within(s.room, harness...) && !within(s.room, testHelpers...):
			production[s.room] = true
		}
	}
	for _, room := range slices.Sorted(maps.Keys(production)) {
		if !tested[room] && withoutTests[room] == "" {
			t.Errorf("%s has no tests: test its decisions there, or list it in withoutTests with the reason", room)
		}
	}
	for room := range withoutTests {
		if tested[room] || !production[room] {
			t.Errorf("%s has tests, or is gone: remove it from withoutTests", room)
		}
	}
}
