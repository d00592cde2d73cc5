ARG BASE=busybox:1.37

# The first stage makes the page. Only its result goes into the image.
FROM $BASE AS page
ARG GREETING=Hello
COPY page.html /
RUN busybox sed "s/GREETING/$GREETING/" /page.html >/index.html

FROM $BASE
COPY --from=page --chown=65534:65534 /index.html /www/
USER 65534
CMD ["httpd", "-f", "-p", "8080", "-h", "/www"]
