package apiserver

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"strconv"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/versions"

	"github.com/meshswarm/meshswarm/agent/api/apierr"
	"github.com/meshswarm/meshswarm/internal/jsonbody"
	"github.com/meshswarm/meshswarm/state"
)

// withNewerFields wraps the handler of a route whose request gained fields in API 1.52 to 1.57. The types of MaxVersion
// would silently drop them, so they are translated or refused. Fields that no version defines are ignored, as Docker
// does: many clients send such fields.
func (s *Server) withNewerFields(rt *route, next httputils.APIFunc) httputils.APIFunc {
	var translate func([]byte) ([]byte, error)
	switch rt.Method + " " + rt.Path {
	case "POST /services/create", "POST /services/{id}/update":
		translate = swapAsLabels
	case "POST /containers/create":
		translate = refuseUmask
	default:
		return next
	}
	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		if rt.Path == "/containers/create" && vars["version"] == "" {
			if p, err := s.engine.ping(ctx); err == nil && !versions.LessThan(p.version, umaskVersion) {
				return next(ctx, w, r, vars) // the engine reads it in its own version
			}
		}
		body, err := jsonbody.Hold(r, maxBody)
		if err == nil {
			body, err = translate(body)
		}
		if err != nil {
			return err
		}
		jsonbody.Set(r, body)
		return next(ctx, w, r, vars)
	}
}

const umaskVersion = "1.56"

// refuseUmask rejects a request to create a container that sets HostConfig.Umask. Invalid JSON is left to the handler.
func refuseUmask(body []byte) ([]byte, error) {
	var asked struct{ HostConfig struct{ Umask any } }
	if json.Unmarshal(body, &asked) == nil && asked.HostConfig.Umask != nil {
		return nil, apierr.Invalid(`"HostConfig.Umask" is not supported: it needs API %s, and this node serves %s: `+
			"leave it out, and run `umask` in the container's command", umaskVersion, MaxVersion)
	}
	return body, nil
}

// swapAsLabels moves SwapBytes and MemorySwappiness (API 1.52) of a service's spec into its labels.
func swapAsLabels(body []byte) ([]byte, error) {
	var asked struct {
		Labels       map[string]string
		TaskTemplate struct {
			Resources struct{ SwapBytes, MemorySwappiness *int64 }
		}
	}
	if err := json.Unmarshal(body, &asked); err != nil && json.Valid(body) {
		return nil, apierr.Invalid("invalid JSON: %w", err)
	}
	r, labels := asked.TaskTemplate.Resources, map[string]string{}
	if r.SwapBytes == nil && r.MemorySwappiness == nil {
		return body, nil
	}
	maps.Copy(labels, asked.Labels)
	if r.SwapBytes != nil {
		labels[state.LabelSwap] = strconv.FormatInt(*r.SwapBytes, 10)
	}
	if r.MemorySwappiness != nil {
		labels[state.LabelSwappiness] = strconv.FormatInt(*r.MemorySwappiness, 10)
		if *r.MemorySwappiness == -1 { // unsets it
			delete(labels, state.LabelSwappiness)
		}
	}
	var spec, task, resources jsonObject
	err := cmp.Or(json.Unmarshal(body, &spec), json.Unmarshal(takeKey(spec, "TaskTemplate"), &task),
		json.Unmarshal(takeKey(task, "Resources"), &resources))
	if err != nil || resources == nil {
		return nil, apierr.Invalid("invalid JSON: TaskTemplate or its Resources are given twice")
	}
	takeKey(resources, "SwapBytes")
	takeKey(resources, "MemorySwappiness")
	takeKey(spec, "Labels")
	if err := cmp.Or(task.set("Resources", resources), spec.set("TaskTemplate", task),
		spec.set("Labels", labels)); err != nil {
		return nil, err
	}
	return json.Marshal(spec)
}
