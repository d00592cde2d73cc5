package snapshot

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	signer "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/meshswarm/meshswarm/internal/ctxtime"
	"github.com/meshswarm/meshswarm/internal/lazyregexp"
	"github.com/meshswarm/meshswarm/internal/retryafter"
)

// bucket is the backend for S3. It uses five kinds of request.
type bucket struct {
	// url has the bucket's name as its path. With inHost, requests have it in the host name instead.
	url            *url.URL
	inHost         bool
	prefix, region string
	credentials    aws.Credentials
	signer         *signer.Signer
	answered       atomic.Bool // set by the first response
}

// s3Client follows no redirect: the signature would not fit, and the data would go where the user did not say. Its
// TLSNextProto rules out HTTP/2, which would use a connection again after it has stalled.
var s3Client = &http.Client{
	Transport: &http.Transport{Proxy: proxyFor, MaxIdleConnsPerHost: parallelOffSite,
		IdleConnTimeout: 15 * time.Second, DisableCompression: true,
		TLSNextProto: map[string]func(string, *tls.Conn) http.RoundTripper{}},
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// retryDelay is the wait before the second attempt of a request. It doubles for each further one, up to a limit.
var retryDelay = 500 * time.Millisecond

const maxRetryDelay = 15 * time.Second

// maxS3Answer limits what is read of one response. Any pack fits.
const maxS3Answer = 2 * packSize

var plainPath = lazyregexp.New(`^[\w-][\w.-]*(/[\w-][\w.-]*)*$`)

func newBucket(set map[string]string) (*bucket, error) {
	for _, name := range []string{"endpoint", "bucket", "access-key-id", "secret-access-key"} {
		if set[name] == "" {
			return nil, fmt.Errorf("%s is missing: a store has a directory, or endpoint, bucket, access-key-id and "+
				"secret-access-key", name)
		}
	}
	u, err := url.Parse(set["endpoint"])
	if err == nil && u.Host != "" && strings.Trim(u.Path, "/") != "" {
		return nil, errors.New("endpoint must be https://HOST[:PORT], without a path: the bucket's name belongs in " +
			"the setting bucket, and a folder in prefix")
	}
	if err != nil || !isEndpoint(u) {
		return nil, errors.New("endpoint must be https://HOST[:PORT] or http://HOST[:PORT]")
	}
	if style := set["addressing"]; style != "" && style != "path" && style != "virtual" {
		return nil, errors.New("addressing must be path or virtual")
	}
	prefix := strings.Trim(set["prefix"], "/")
	isValidBucket := plainPath.MatchString(set["bucket"]) && !strings.Contains(set["bucket"], "/")
	isValidPrefix := prefix == "" || plainPath.MatchString(prefix)
	if !isValidBucket || !isValidPrefix {
		return nil, errors.New("bucket and prefix may have letters, digits, '.', '_' and '-', and prefix also '/'")
	}
	if prefix != "" {
		prefix += "/"
	}
	return &bucket{url: &url.URL{Scheme: u.Scheme, Host: u.Host, Path: "/" + set["bucket"]}, prefix: prefix,
		inHost: set["addressing"] == "virtual",
		region: cmp.Or(set["region"], "us-east-1"),
		credentials: aws.Credentials{
			AccessKeyID: set["access-key-id"], SecretAccessKey: set["secret-access-key"],
			SessionToken: set["session-token"],
		},
		signer: signer.NewSigner(func(o *signer.SignerOptions) { o.DisableURIPathEscaping = true })}, nil
}

// s3Error is a refusal of the server. A redirect has the right Endpoint, and maybe the region.
type s3Error struct {
	status                  int
	Code, Message, Endpoint string
	region                  string
	location                string // of a redirect
	retryAfter              time.Duration
}

func (e *s3Error) Error() string {
	return printable(fmt.Sprintf("%d %s %s", e.status, cmp.Or(e.Code, http.StatusText(e.status)), e.Message))
}

func (e *s3Error) Is(target error) bool {
	switch e.Code {
	case "NoSuchKey":
		return target == fs.ErrNotExist
	case "NoSuchBucket":
		return target == ErrLost
	}
	return false
}

// isEndpoint reports whether a URL names an HTTP server, without credentials, a query or a path.
func isEndpoint(u *url.URL) bool {
	isHTTP := u.Scheme == "https" || u.Scheme == "http"
	hasExtras := u.User != nil || u.RawQuery != "" || strings.Trim(u.Path, "/") != ""
	return isHTTP && u.Host != "" && !hasExtras
}

// mayPass reports whether an error may be temporary, so that the request is worth repeating.
func mayPass(err error) bool {
	if e, refused := errors.AsType[*s3Error](err); refused {
		timedOut := e.status == http.StatusRequestTimeout || e.Code == "RequestTimeout"
		return e.status >= 500 || e.status == http.StatusTooManyRequests || timedOut
	}
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	return !untrusted
}

// do makes a request, and repeats it after a failure that may pass. WithPatience says for how long.
func (b *bucket) do(ctx context.Context, method string, u *url.URL, header http.Header, body []byte) ([]byte, error) {
	patient, _ := ctx.Value(patienceKey{}).(*patience)
	for attempt, began := 0, time.Now(); ; attempt++ {
		answer, err := b.try(ctx, method, u, header, body)
		if err == nil {
			return answer, nil
		}
		err = fmt.Errorf("%s %s: %w%s", method, b.url, err, b.remedy(err, u))
		switch {
		case ctx.Err() != nil, !mayPass(err):
			return nil, err
		case patient != nil && b.answered.Load() && time.Since(began) < patient.limit:
			patient.note(err)
		case attempt >= 3, errors.Is(err, ErrStalled):
			return nil, err
		}

		pause := ctxtime.Backoff{First: retryDelay, Max: maxRetryDelay}.Pause(attempt)
		if e, refused := errors.AsType[*s3Error](err); refused {
			pause = max(pause, min(e.retryAfter, maxRetryDelay))
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// wantBucketInHost has the error codes of providers that refuse the bucket's name in the path.
var wantBucketInHost = []string{"VirtualHostDomainRequired", "SecondLevelDomainForbidden", "PathStyleDomainForbidden"}

// remedy returns advice to append to an error, if the answer to a request for u suggests a wrong endpoint or region.
func (b *bucket) remedy(err error, u *url.URL) (text string) {
	e, refused := errors.AsType[*s3Error](err)
	name := path.Base(b.url.Path) + "."
	endpoint := func(host string) string {
		return "write endpoint=" + b.url.Scheme + "://" + printable(strings.TrimPrefix(host, name))
	}
	listsAtBucketHost := u.Path == b.url.Path && strings.HasPrefix(u.Host, name)
	switch {
	case !refused:
	case !b.inHost && slices.Contains(wantBucketInHost, e.Code):
		text = "; in the store's file, write addressing=virtual"
	case b.url.Scheme == "http" && strings.HasPrefix(e.location, "https://"):
		text = "; in the store's file, write the endpoint with https://"
	case e.Endpoint != "":
		text = "; in the store's file, " + endpoint(e.Endpoint)
		if e.region != "" {
			text += " and region=" + printable(e.region)
		}
	case e.region != "" && e.status/100 == 3:
		text = "; in the store's file, write region=" + printable(e.region) + " and the endpoint of that region"
	case listsAtBucketHost && (e.Code == "NoSuchKey" || e.Code == "AccessDenied"):
		// Such a host takes a listing for a request of an object. But a server may also be named like its bucket.
		text = "; if the endpoint includes the bucket's name, " + endpoint(u.Host)
	}
	return text
}

// address returns where the request for a URL below b.url goes.
func (b *bucket) address(u *url.URL) string {
	if !b.inHost {
		return u.String()
	}
	moved := *u
	moved.Host = path.Base(b.url.Path) + "." + u.Host
	moved.Path = cmp.Or(strings.TrimPrefix(u.Path, b.url.Path), "/")
	return moved.String()
}

func (b *bucket) try(ctx context.Context, method string, u *url.URL, header http.Header, body []byte) ([]byte, error) {
	ctx, dog := watch(ctx)
	defer dog.stop()
	req, err := http.NewRequestWithContext(ctx, method, b.address(u), nil)
	if err != nil {
		return nil, err
	}
	if len(body) > 0 {
		req.Body = io.NopCloser(watched{bytes.NewReader(body), dog.progress})
		req.ContentLength = int64(len(body))
		sum := md5.Sum(body) // a bucket with Object Lock demands it
		req.Header.Set("Content-MD5", base64.StdEncoding.EncodeToString(sum[:]))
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
	b.answered.Store(true)

	// With room for the whole answer, the buffer is never copied.
	buffer := bytes.NewBuffer(make([]byte, 0, min(max(resp.ContentLength, 0), maxS3Answer)+bytes.MinRead))
	if _, err := buffer.ReadFrom(io.LimitReader(watched{resp.Body, dog.progress}, maxS3Answer)); err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	answer := buffer.Bytes()

	if resp.StatusCode/100 != 2 {
		refusal := &s3Error{
			status: resp.StatusCode, region: resp.Header.Get("X-Amz-Bucket-Region"),
			location: resp.Header.Get("Location"), retryAfter: retryafter.Pause(resp.Header, time.Now()),
		}
		xml.Unmarshal(answer, refusal) // without it the status has to do
		return nil, refusal
	}
	return answer, nil
}

func (b *bucket) put(ctx context.Context, name string, data []byte) error {
	_, err := b.do(ctx, http.MethodPut, b.url.JoinPath(b.prefix, name), nil, data)
	return err
}

// get needs several requests for more than maxS3Answer bytes, which a swarm's backup can have.
func (b *bucket) get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if length <= maxS3Answer {
		return b.getRange(ctx, name, offset, length)
	}
	data := make([]byte, 0, length)
	for end := offset + length; offset < end; offset += maxS3Answer {
		piece, err := b.getRange(ctx, name, offset, min(maxS3Answer, end-offset))
		if err != nil {
			return nil, err
		}
		data = append(data, piece...)
	}
	return data, nil
}

func (b *bucket) getRange(ctx context.Context, name string, offset, length int64) ([]byte, error) {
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
