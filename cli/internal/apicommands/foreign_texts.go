package apicommands

import (
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// This file reads the texts that have no kind: RabbitMQ's, and those that brokers of any release store in a
// migration's record. Package api gives kinds to error answers.

// withoutValidationHeading returns why a policy is invalid, without the line that RabbitMQ puts first.
func withoutValidationHeading(err error) string {
	return strings.TrimSpace(strings.TrimPrefix(err.Error(), "Validation failed"))
}

// waitsForLink reports whether a link of the old broker keeps the migration from finishing.
func (m migrationView) waitsForLink() bool {
	return strings.HasPrefix(m.Waiting, apitypes.LinkObstacle)
}

// hasStoppedLinks reports whether the migration has copied a link that does not run.
func (m migrationView) hasStoppedLinks() bool {
	return slices.ContainsFunc(m.LeftOut, func(text string) bool { return strings.Contains(text, apitypes.ArrivesStopped) })
}
