package diagnose

import (
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/mirrormq/mirrormq/cli/internal/cmdline"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/internal/base"
)

// needsNoBroker matches the commands in a hint that take no broker's address.
var needsNoBroker = base.LazyRegexp(`mirrormq (serve|recover|log|[a-z -]*--help)`)

// withSameBroker adds a reminder to a hint that names a command, if the user has typed the broker's address. Pasted
// without it, the command would act on the default broker. The hint can't repeat the address, which may hold a password.
func withSameBroker(c *cli.Context, err error) error {
	if err == nil {
		return nil
	}
	f := exit.Classify(err)
	if f.Code == exit.Usage || !strings.Contains(needsNoBroker().ReplaceAllString(f.Hint, ""), "mirrormq ") {
		return err
	}
	for _, flag := range []string{"url", "api"} {
		if cmdline.IsTyped(c, flag) {
			told := *f
			told.Hint += "\nhint: to reach the same broker, give its address with --url again"
			return &told
		}
	}
	return err
}
