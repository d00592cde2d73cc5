package scope

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/swarm"

	"github.com/meshswarm/meshswarm/agent/api"
	"github.com/meshswarm/meshswarm/state"
	"github.com/meshswarm/meshswarm/state/sitespec"
)

// eachField calls found for each field below v that has no fields itself. While found runs, that field has a value.
func eachField(path string, v reflect.Value, found func(path string)) {
	old := reflect.New(v.Type()).Elem()
	old.Set(v)
	defer v.Set(old)
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		eachField(path, v.Elem(), found)
		return
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		eachField(path, v.Index(0), found)
		return
	case reflect.Struct:
		for i := range v.NumField() {
			if field := v.Type().Field(i); field.IsExported() {
				eachField(fieldPath(path, field.Name), v.Field(i), found)
			}
		}
		if v.NumField() > 0 {
			return
		}
	case reflect.Map:
		v.Set(reflect.ValueOf(map[string]string{"key": "value"}))
	case reflect.String:
		v.SetString("text")
	case reflect.Bool:
		v.SetBool(true)
	default:
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	}
	found(path)
}

// TestEachField gives each field of a service's spec a value. It fails for a field that nobody has decided on.
func TestEachField(t *testing.T) {
	var spec swarm.ServiceSpec
	var seen []string
	eachField("", reflect.ValueOf(&spec).Elem(), func(path string) {
		seen = append(seen, path)
		isAdmins := false
		for prefix := range adminFields {
			isAdmins = isAdmins || strings.HasPrefix(path+".", prefix+".")
		}
		name := path[strings.LastIndexByte(path, '.')+1:]
		hasCase := slices.ContainsFunc(specCases,
			func(c specCase) bool { return strings.Contains(c.fields, `"`+name+`"`) })
		switch denied := len(fieldUses(&spec)) > 0; {
		case slices.Contains(strings.Fields(checkedFields), path):
			if !hasCase {
				t.Errorf("%s has a check, but no case in specCases", path)
			}
		case !isAdmins && !allowedFields()[path]:
			t.Errorf("decide whether a deployer may set %s, in fields.go", path)
		case denied != isAdmins:
			t.Errorf("%s: denied %t", path, denied)
		}
	})
	for path := range allowedFields() {
		if !slices.Contains(seen, path) {
			t.Errorf("%s is no field, or has fields that would all be allowed", path)
		}
	}
}

func TestUnknownFieldIsDenied(t *testing.T) {
	var newer struct {
		TaskTemplate struct {
			ContainerSpec *struct{ User, Devices string }
		}
	}
	newer.TaskTemplate.ContainerSpec = &struct{ User, Devices string }{"root", "/dev/sda"}
	var found []string
	eachUnlisted("", reflect.ValueOf(newer), func(path string, _ any) { found = append(found, path) })
	if !slices.Equal(found, []string{"Container.Devices"}) {
		t.Errorf("found %v", found)
	}
}

// TestOtherFields fails when something else that a deployer sends gets a field. Decide about it, and then list it here.
func TestOtherFields(t *testing.T) {
	for _, c := range []struct {
		value   any
		decided string
	}{
		{network.CreateRequest{}, `Driver Scope EnableIPv4 EnableIPv6 IPAM Internal Attachable Ingress ConfigOnly
			ConfigFrom Options Labels Name CheckDuplicate`},
		{swarm.NetworkSpec{}, `Name Labels DriverConfiguration IPv6Enabled Internal Attachable Ingress IPAMOptions
			ConfigFrom Scope`},
		{swarm.SecretSpec{}, `Name Labels Data Driver Templating`},
		{swarm.ConfigSpec{}, `Name Labels Data Templating`},
		{state.Hook{}, `Command Entrypoint Image User WorkingDir Environment`},
		{api.OneOffSpec{}, `Command Entrypoint Image User WorkingDir Environment TTY Timeout Beside Volumes Node`},
		{container.ExecOptions{}, `User Privileged Tty ConsoleSize AttachStdin AttachStderr AttachStdout DetachKeys Env
			WorkingDir Cmd Detach`},
		{api.DeployRequest{}, `Services Listed Origin Restores Safe Prune Remove Unused Record Partial ClosesPorts
			ShareData Inactive Seen Stayed Commit`},
		{state.NodeCheck{}, `Paths Tasks Images Volumes Devices`}, // agent/apiserver drops Devices
		{sitespec.Site{}, `Host Path Port HTTP Strip H2C Log Standby Redirect Auth Cert Key TLS Sticky Timeout Compress
			HSTS Headers RequestHeaders Allow AuthURL AuthHeaders Default DNS Status MaxBody Rate Public
			Passive`},
	} {
		for _, field := range reflect.VisibleFields(reflect.TypeOf(c.value)) {
			if !field.Anonymous && !slices.Contains(strings.Fields(c.decided), field.Name) {
				t.Errorf("decide whether a deployer may set %T.%s", c.value, field.Name)
			}
		}
	}
}

// TestEachLabel fails for a label of services that the manual has, and nobody has decided on.
func TestEachLabel(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/reference/labels.md")
	rows := regexp.MustCompile("(?m)^\\| `(meshswarm[^`]+)` \\| service").FindAllStringSubmatch(string(page), -1)
	if len(rows) == 0 {
		t.Fatal("no labels", err)
	}
	for _, row := range rows {
		if refusedLabels(onService, map[string]string{row[1]: ""}) != nil {
			t.Errorf("deployers cannot set %s: allow it in its row, or make it an exception here", row[1])
		}
	}
}

// deploy --renew-anon-volumes puts the new generation on the service and on its container.
func TestDeployerRenewsUnnamedVolumes(t *testing.T) {
	s := specOf(t, "shop_web", "shop", label(state.LabelUnnamedGeneration, "1800000000"))
	s.TaskTemplate.ContainerSpec.Labels = map[string]string{state.LabelUnnamedGeneration: "1800000000"}
	wantText(t, "the denials of a renewal", texts(NewChecker(testSwarm(t), shop, engines).Service(s)), "")
}
