package shovels

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
)

// KeepsOwnersRights reports whether a shovel uses its owner's rights for good. It does if it has a local end, unless
// it only empties a queue once. A count or a duration sets no real bound, because the owner chooses it.
func KeepsOwnersRights(value string) bool {
	s, _ := parseShovel(value, true) // An invalid shovel never runs.
	hasLocalEnd := slices.ContainsFunc(slices.Concat(s.from.uris, s.to.uris), func(uri string) bool {
		parsed, err := pumps.ParseURI(uri)
		return err == nil && parsed.IsLocal()
	})
	return hasLocalEnd && s.deleteAfter != deleteQueueLength
}
