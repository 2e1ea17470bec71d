package command

import (
	"net/http"

	"github.com/mirrormq/mirrormq/internal/localaccess"
)

// useAccess logs in with a data directory's token, and sends requests only to the broker that wrote it.
func (a *api) useAccess(access *localaccess.Access) {
	a.token = access.Token
	a.client.Transport = &http.Transport{DialContext: access.Dial}
}
