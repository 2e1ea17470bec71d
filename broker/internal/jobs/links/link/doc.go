// Package link has the types that the engine and all kinds of links share. A Spec describes a link that should run, and an
// Attempt is one try to run it. An attempt's writes to the topology are fenced (fence.go).
package link
