# shellcheck shell=bash
# Fetches Avro's Java library, for run.sh and for the linter. Sourced in the repository's root, after tests/clients/install.sh.

avro_lib=${cache:?}/avro
fetch_avro() {
    local pom=shards/schemas/oracle/pom.xml
    need mvn maven
    # The mark is a copy of pom.xml, so that another version replaces the jars.
    cmp -s "$pom" "$avro_lib/.complete" && return 0
    echo "fetching Avro from Maven Central into $avro_lib"
    rm -rf "$avro_lib"
    if ! tries mvn -q -B -U -f "$pom" dependency:copy-dependencies -DoutputDirectory="$avro_lib" -DincludeScope=runtime; then
        echo "error: Maven could not fetch Avro"
        exit 1
    fi
    cp "$pom" "$avro_lib/.complete"
}
