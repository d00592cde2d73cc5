package imagecopy

import (
	"testing"

	"github.com/meshswarm/meshswarm/internal/testing/goldentest"
)

// The requests for images of released versions are still understood.
func TestGolden(t *testing.T) {
	goldentest.Check(t, "image", goldentest.JSON[Image]())
	goldentest.Check(t, "offer", goldentest.JSON[offer]())
	goldentest.Check(t, "fetched image", goldentest.JSON[fetchedImage]())
	goldentest.Check(t, "contents", goldentest.JSON[contents]())
	goldentest.Check(t, "off-site-answer", goldentest.JSON[offSiteAnswer]())
	goldentest.CheckWords(t, map[string]any{"/v1/find": pathFind, "/v1/images/": pathImages, "Image-Size": headerSize})
	goldentest.CheckWords(t, map[string]any{
		"/v1/contents/": pathContents, "/v1/layers/": pathLayers, "/v1/prefetch": pathPrefetch,
		"sha256:0@1": part{layer{digest: "sha256:0"}, 1},
	})
}
