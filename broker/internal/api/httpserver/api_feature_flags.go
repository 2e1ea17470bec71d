package httpserver

import (
	"net/http"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

func featureFlags(w http.ResponseWriter, r *http.Request, _ []string) {
	writeList(w, r, apitypes.FeatureFlags(), func(f *apitypes.FeatureFlag) string { return f.Name }, itself)
}

// enableFeatureFlag only checks the name, because the listed flags are always enabled.
func enableFeatureFlag(w http.ResponseWriter, _ *http.Request, args []string) {
	if !apitypes.HasFeatureFlag(args[0]) {
		badRequest(w, "unsupported")
		return
	}
	w.WriteHeader(http.StatusNoContent)
}
