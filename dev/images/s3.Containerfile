# The S3 server of the end-to-end tests: versitygw, and tar to copy a bucket's files.
FROM scratch
COPY root/ /
USER 65532:65532
ENTRYPOINT ["/usr/local/bin/versitygw"]
