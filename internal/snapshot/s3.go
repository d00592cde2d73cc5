package snapshot

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	signer "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

// bucket is a backend that uses five requests of S3, with the bucket in the path.
type bucket struct {
	url            *url.URL
	prefix, region string
	credentials    aws.Credentials
	signer         *signer.Signer
}

// s3Client follows no redirect: the signature would not fit, and the data would go where the user did not say. Its
// TLSNextProto rules out HTTP/2, which would use a connection again after it has stalled.
var s3Client = &http.Client{
	Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, MaxIdleConnsPerHost: parallel,
		IdleConnTimeout: 15 * time.Second, DisableCompression: true,
		TLSNextProto: map[string]func(string, *tls.Conn) http.RoundTripper{}},
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// retryDelay is the wait before the second attempt of a request. It doubles for each further one.
var retryDelay = 500 * time.Millisecond

var plainPath = regexp.MustCompile(`^[\w-][\w.-]*(/[\w-][\w.-]*)*$`)

func newBucket(set map[string]string) (*bucket, error) {
	for _, name := range []string{"endpoint", "bucket", "access-key-id", "secret-access-key"} {
		if set[name] == "" {
			return nil, fmt.Errorf("%s is missing: a store has a directory, or endpoint, bucket, access-key-id and "+
				"secret-access-key", name)
		}
	}
	u, err := url.Parse(set["endpoint"])
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || u.User != nil || u.RawQuery != "" ||
		strings.Trim(u.Path, "/") != "" {
		return nil, errors.New("endpoint must be https://HOST[:PORT] or http://HOST[:PORT]")
	}
	prefix := strings.Trim(set["prefix"], "/")
	if !plainPath.MatchString(set["bucket"]) || strings.Contains(set["bucket"], "/") ||
		prefix != "" && !plainPath.MatchString(prefix) {
		return nil, errors.New("bucket and prefix may have letters, digits, '.', '_' and '-', and prefix also '/'")
	}
	if prefix != "" {
		prefix += "/"
	}
	return &bucket{url: &url.URL{Scheme: u.Scheme, Host: u.Host, Path: "/" + set["bucket"]}, prefix: prefix,
		region:      cmp.Or(set["region"], "us-east-1"),
		credentials: aws.Credentials{AccessKeyID: set["access-key-id"], SecretAccessKey: set["secret-access-key"]},
		signer:      signer.NewSigner(func(o *signer.SignerOptions) { o.DisableURIPathEscaping = true })}, nil
}

// s3Error is a refusal of the server.
type s3Error struct {
	status        int
	Code, Message string
}

func (e *s3Error) Error() string {
	return printable(fmt.Sprintf("%d %s %s", e.status, cmp.Or(e.Code, http.StatusText(e.status)), e.Message))
}

func (e *s3Error) Is(target error) bool { return target == fs.ErrNotExist && e.Code == "NoSuchKey" }

// do makes a request, and repeats it after a failure that may pass. A stall is reported at once.
func (b *bucket) do(ctx context.Context, method string, u *url.URL, header http.Header, body []byte) ([]byte, error) {
	for attempt := 0; ; attempt++ {
		answer, err := b.try(ctx, method, u, header, body)
		if err == nil {
			return answer, nil
		}
		refusal, refused := errors.AsType[*s3Error](err)
		_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
		if attempt == 3 || untrusted || errors.Is(err, ErrStalled) ||
			refused && refusal.status < 500 && refusal.status != http.StatusTooManyRequests {
			return nil, fmt.Errorf("%s %s: %w", method, b.url, err)
		}
		select {
		case <-time.After(retryDelay << attempt):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

func (b *bucket) try(ctx context.Context, method string, u *url.URL, header http.Header, body []byte) ([]byte, error) {
	ctx, dog := watch(ctx)
	defer dog.stop()
	req, err := http.NewRequestWithContext(ctx, method, u.String(), nil)
	if err != nil {
		return nil, err
	}
	if len(body) > 0 {
		req.Body, req.ContentLength = io.NopCloser(watched{bytes.NewReader(body), dog.progress}), int64(len(body))
	}
	maps.Copy(req.Header, header)
	sum := sha256.Sum256(body)
	hash := hex.EncodeToString(sum[:])
	req.Header.Set("X-Amz-Content-Sha256", hash)
	if err := b.signer.SignHTTP(ctx, b.credentials, req, hash, "s3", b.region, time.Now()); err != nil {
		return nil, err
	}
	resp, err := s3Client.Do(req)
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), errors.Unwrap(err), err)
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(io.LimitReader(watched{resp.Body, dog.progress}, 2*packSize))
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	if resp.StatusCode/100 != 2 {
		refusal := &s3Error{status: resp.StatusCode}
		xml.Unmarshal(answer, refusal) // without it the status has to do
		return nil, refusal
	}
	return answer, nil
}

func (b *bucket) put(ctx context.Context, name string, data []byte) error {
	_, err := b.do(ctx, http.MethodPut, b.url.JoinPath(b.prefix, name), nil, data)
	return err
}

func (b *bucket) get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	header := http.Header{"Range": {fmt.Sprintf("bytes=%d-%d", offset, offset+length-1)}}
	data, err := b.do(ctx, http.MethodGet, b.url.JoinPath(b.prefix, name), header, nil)
	if err == nil && int64(len(data)) != length {
		err = fmt.Errorf("GET %s: got %d bytes instead of %d", b.url, len(data), length)
	}
	return data, err
}

// clone is CopyObject. That can fail with status 200, which the next list shows.
func (b *bucket) clone(ctx context.Context, from, to string) error {
	header := http.Header{"X-Amz-Copy-Source": {b.url.JoinPath(b.prefix, from).Path}}
	_, err := b.do(ctx, http.MethodPut, b.url.JoinPath(b.prefix, to), header, nil)
	return err
}

func (b *bucket) remove(ctx context.Context, name string) error {
	_, err := b.do(ctx, http.MethodDelete, b.url.JoinPath(b.prefix, name), nil, nil)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (b *bucket) list(ctx context.Context, prefix string) (map[string]int64, error) {
	sizes := map[string]int64{}
	query := url.Values{"list-type": {"2"}, "prefix": {b.prefix + prefix}}
	for range 10000 {
		u := *b.url
		u.RawQuery = query.Encode()
		answer, err := b.do(ctx, http.MethodGet, &u, nil, nil)
		if err != nil {
			return nil, err
		}
		var page struct {
			XMLName  xml.Name `xml:"ListBucketResult"`
			Contents []struct {
				Key  string
				Size int64
			}
			IsTruncated           bool
			NextContinuationToken string
		}
		if err := xml.Unmarshal(answer, &page); err != nil {
			return nil, fmt.Errorf("%s does not answer like an S3 bucket", b.url)
		}
		for _, object := range page.Contents {
			if name := strings.TrimPrefix(object.Key, b.prefix); strings.HasPrefix(name, prefix) &&
				plainPath.MatchString(name) {
				sizes[name] = object.Size
			}
		}
		if !page.IsTruncated {
			return sizes, nil
		}
		if page.NextContinuationToken == query.Get("continuation-token") {
			break
		}
		query.Set("continuation-token", page.NextContinuationToken)
	}
	return nil, fmt.Errorf("the list of %s does not end", b.url)
}
