package engine

import (
	"fmt"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/container"
)

func TestLogAttrs(t *testing.T) {
	for _, c := range []struct {
		options       map[string]string
		want, warning string
	}{
		{map[string]string{"max-size": "1m"}, "map[]", ""},
		{map[string]string{"labels": "team,missing", "env": "STAGE,UNSET"}, "map[STAGE:a=b team:shop]", ""},
		{map[string]string{"labels-regex": "^t", "env-regex": "^ST"}, "map[STAGE:a=b team:shop tier:front]", ""},
		{map[string]string{"tag": "{{.ImageName}}/{{.Name}}/{{.ID}}"}, "map[tag:nginx:1/web/0123456789ab]", ""},
		{map[string]string{"tag": `{{index .ContainerLabels "team" | upper}}`}, "map[tag:SHOP]", ""},
		{map[string]string{"tag": "{{.Nothing}}", "labels": "team"}, "map[team:shop]", "tag has no effect"},
		{map[string]string{"tag": "{{range 99999999999}}{{end}}"}, "map[]", "more than 10000 steps"},
		{map[string]string{"tag": "web", "env-regex": "("}, "map[tag:web]", "env-regex has no effect"},
	} {
		web := record{
			ID: "0123456789abcdef", Name: "web",
			Config: &container.Config{
				Image:  "nginx:1",
				Env:    []string{"STAGE=a=b", "PASSWORD=x", "UNSET"},
				Labels: map[string]string{"team": "shop", "tier": "front", "other": "x"},
			},
			HostConfig: &container.HostConfig{LogConfig: container.LogConfig{Config: c.options}},
		}

		attrs, err := web.logAttrs()
		warnsRightly := (err == nil) == (c.warning == "") && strings.Contains(fmt.Sprint(err), c.warning)
		if fmt.Sprint(attrs) != c.want || !warnsRightly {
			t.Errorf("%v: got %v, %v; want %s, %q", c.options, attrs, err, c.want, c.warning)
		}
	}
}
