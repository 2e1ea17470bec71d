package httpserver

import (
	"context"
	"fmt"
	"net/http"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

type standbySource interface {
	// Promote makes this standby a cluster of its own, or only checks that. The broker then starts again.
	Promote(ctx context.Context, request apitypes.PromoteRequest) (*apitypes.Takeover, error)
	// SwitchSites begins to exchange the roles of the active site and the standby site.
	SwitchSites(context.Context) error
	// LimitStandbys sets how many bytes a second each broker sends to each standby. 0 means no limit.
	LimitStandbys(ctx context.Context, rate int64) error
	// StartLinks starts the links that a promotion has stopped.
	StartLinks(context.Context) error
}

func (s *clusterHandlers) promote(w http.ResponseWriter, r *http.Request, _ []string) {
	var request apitypes.PromoteRequest
	if !decode(w, r, &request) {
		return
	}
	takeover, err := s.admin.Promote(r.Context(), request)
	if request.DryRun {
		writeResult(w, err, takeover)
	} else {
		s.writeClusterChange(w, r, err, takeover)
	}
}

func (s *clusterHandlers) limitStandbys(w http.ResponseWriter, r *http.Request, _ []string) {
	var request apitypes.StandbyLimit
	if !decode(w, r, &request) {
		return
	}
	if request.Rate == nil || (*request.Rate != 0 && *request.Rate < apitypes.LeastStandbyRate) {
		badRequest(w, fmt.Sprintf(`want {"rate": BYTES_PER_SECOND}, at least %d, or 0 for no limit`, apitypes.LeastStandbyRate))
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), decisionTime)
	defer cancel()
	s.writeClusterChange(w, r, s.admin.LimitStandbys(ctx, *request.Rate), request)
}
