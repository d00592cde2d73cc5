package dockerfile

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	dockerspec "github.com/moby/docker-image-spec/specs-go/v1"
)

func TestImportConfig(t *testing.T) {
	got, err := ImportConfig([]string{
		"cmd run it", `ENTRYPOINT ["/program", "x"]`, `ENV A=1 B="b c" EMPTY=`, "ENV OLD d e", "ENV A=${A}2",
		"ENV UNQUOTED=-f g -Dh=i",
		`LABEL of="test" "a b"=c`, "WORKDIR a", "WORKDIR b", "USER 7", "EXPOSE 80 53/udp", "STOPSIGNAL SIGINT",
		"VOLUME /a /b", `VOLUME ["/c d"]`, `HEALTHCHECK --interval=1s --retries=5 CMD ["/program", "health"]`,
	})
	if err != nil {
		t.Fatal(err)
	}
	var want dockerspec.DockerOCIImageConfig
	want.Entrypoint, want.Cmd = []string{"/program", "x"}, []string{"/bin/sh", "-c", "run it"}
	want.Env = []string{"A=12", "B=b c", "EMPTY=", "OLD=d e", "UNQUOTED=-f g -Dh=i"}
	want.Labels = map[string]string{"of": "test", "a b": "c"}
	want.WorkingDir, want.User, want.StopSignal = "/a/b", "7", "SIGINT"
	want.ExposedPorts = map[string]struct{}{"80/tcp": {}, "53/udp": {}}
	want.Volumes = map[string]struct{}{"/a": {}, "/b": {}, "/c d": {}}
	want.Healthcheck = &dockerspec.HealthcheckConfig{
		Test: []string{"CMD", "/program", "health"}, Interval: time.Second, Retries: 5,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	for _, change := range []string{
		"RUN x", "FROM x", "USER 7\nCOPY a b", "CMD", "", "ENV A", "EXPOSE web", "HEALTHCHECK x", "HEALTHCHECK CMD",
		"HEALTHCHECK CMD []", "HEALTHCHECK --every=1s CMD x",
	} {
		if _, err := ImportConfig([]string{change}); err == nil {
			t.Errorf("%q is accepted", change)
		}
	}
}
