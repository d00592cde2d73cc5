package api

import (
	"encoding/json"
	"net/http"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/container"

	"github.com/meshswarm/meshswarm/agent/secretenv"
)

// execWithSecrets changes a request for an exec so that its command gets the task's secrets as variables.
func execWithSecrets(w http.ResponseWriter, r *http.Request) error {
	var o container.ExecOptions
	r.Body = http.MaxBytesReader(w, r.Body, maxSwarmBody)
	if err := httputils.ReadJSON(r, &o); err != nil {
		return err
	}
	if len(o.Cmd) > 0 { // the engine refuses an exec without a command
		o.Cmd, o.Env = secretenv.Exec(o.Cmd, o.Env)
	}
	body, err := json.Marshal(o)
	replaceBody(r, body)
	return err
}
