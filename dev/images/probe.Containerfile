# The in-cluster client of the end-to-end tests: kvprobe, curl, a shell and their libraries.
FROM scratch
COPY root/ /
USER 65532:65532
ENTRYPOINT ["/usr/local/bin/kvprobe"]
CMD ["idle"]
