package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/docker/api/server/httputils"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/api/types/versions"
	"github.com/docker/docker/api/types/volume"

	"github.com/meshswarm/meshswarm/agent/internal/apierr"
	"github.com/meshswarm/meshswarm/raft/state"
)

// Docker's routers drop the fields of a request that their types lack, such as those of API versions after MaxVersion.
// So these are looked at first: a service's swap settings become labels, and all others are refused.

// bodyTypes has the types of the requests that describe an object, by method and route.
var bodyTypes = map[string]reflect.Type{
	"POST /services/create":       reflect.TypeFor[swarm.ServiceSpec](),
	"POST /services/{id}/update":  reflect.TypeFor[swarm.ServiceSpec](),
	"POST /nodes/{id}/update":     reflect.TypeFor[swarm.NodeSpec](),
	"POST /secrets/create":        reflect.TypeFor[swarm.SecretSpec](),
	"POST /secrets/{id}/update":   reflect.TypeFor[swarm.SecretSpec](),
	"POST /configs/create":        reflect.TypeFor[swarm.ConfigSpec](),
	"POST /configs/{id}/update":   reflect.TypeFor[swarm.ConfigSpec](),
	"POST /swarm/init":            reflect.TypeFor[swarm.InitRequest](),
	"POST /swarm/update":          reflect.TypeFor[swarm.Spec](),
	"POST /networks/create":       reflect.TypeFor[network.CreateRequest](),
	"POST /networks/{id}/connect": reflect.TypeFor[network.ConnectOptions](),
	"POST /volumes/create":        reflect.TypeFor[volume.CreateOptions](),
	"PUT /volumes/{name}":         reflect.TypeFor[volume.UpdateOptions](),
	"POST /containers/create":     reflect.TypeFor[container.CreateRequest](),
}

// withNewerFields wraps the handler of a route. A body that is not valid is left to the handler.
func (s *Server) withNewerFields(rt *route, next httputils.APIFunc) httputils.APIFunc {
	t := bodyTypes[rt.method+" "+rt.path]
	if t == nil {
		return next
	}
	return func(ctx context.Context, w http.ResponseWriter, r *http.Request, vars map[string]string) error {
		if rt.path == "/containers/create" && vars["version"] == "" {
			if p, err := s.engine.ping(ctx); err == nil && versions.GreaterThan(p.version, MaxVersion) {
				return next(ctx, w, r, vars) // the engine reads it in its own version
			}
		}
		body, err := io.ReadAll(http.MaxBytesReader(nil, r.Body, maxSwarmBody))
		if err == nil && t == reflect.TypeFor[swarm.ServiceSpec]() {
			body, err = swapAsLabels(body)
		}
		if err != nil {
			return err
		}
		// Clients repeat a route's parameters (name, Id, Version) beside the object's own fields.
		unknown := slices.DeleteFunc(unknownFields(body, t, ""),
			func(path string) bool { return strings.Count(path, ".") == 1 })
		if len(unknown) > 0 {
			return apierr.Invalid("the field %q is not supported: this node has Docker's API %s, which does not have "+
				"it: leave it out", unknown[0][1:], MaxVersion)
		}
		r.Body, r.ContentLength, r.TransferEncoding = io.NopCloser(bytes.NewReader(body)), int64(len(body)), nil
		return next(ctx, w, r, vars)
	}
}

// unknownFields returns the fields of a JSON value that ask for something, and that t lacks. Each is the path to the
// value, with a dot before each further name.
func unknownFields(value json.RawMessage, t reflect.Type, path string) (unknown []string) {
	var (
		list   []json.RawMessage
		object jsonObject
	)
	switch kind := t.Kind(); {
	case kind == reflect.Pointer:
		return unknownFields(value, t.Elem(), path)
	case kind == reflect.Slice && json.Unmarshal(value, &list) == nil:
		for _, item := range list {
			unknown = append(unknown, unknownFields(item, t.Elem(), path)...)
		}
	case kind == reflect.Map && json.Unmarshal(value, &object) == nil:
		for _, key := range slices.Sorted(maps.Keys(object)) {
			unknown = append(unknown, unknownFields(object[key], t.Elem(), path+"."+key)...)
		}
	case kind == reflect.Struct && json.Unmarshal(value, &object) == nil:
		fields := reflect.VisibleFields(t)
		for _, key := range slices.Sorted(maps.Keys(object)) {
			i := slices.IndexFunc(fields, func(f reflect.StructField) bool {
				name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
				return (!f.Anonymous || name != "") && strings.EqualFold(cmp.Or(name, f.Name), key)
			})
			switch {
			case i >= 0:
				unknown = append(unknown, unknownFields(object[key], fields[i].Type, path+"."+key)...)
			case key == "DiskQuota" && string(object[key]) == "0": // clients before API 1.40 always send it
			case !isEmpty(object[key]):
				unknown = append(unknown, path+"."+key)
			}
		}
	}
	return unknown
}

// isEmpty reports whether a JSON value asks for nothing. Zero does ask for something, as a limit or a mask.
func isEmpty(value json.RawMessage) bool {
	var compact bytes.Buffer
	_ = json.Compact(&compact, value) // it is valid, or missing
	return slices.Contains([]string{"", "null", "false", `""`, "[]", "{}"}, compact.String())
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
