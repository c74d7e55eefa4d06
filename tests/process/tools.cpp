// util::tool, which starts helper programs.
#include <process/fixtures.hpp>

#include <covey/util/tool.hpp>

namespace tool_cases {

using namespace process_fixtures;
using covey::util::tool;

TEST_CASE("a tool gets its arguments, variables and directory, and its failure has its errors") {
    const std::string script = R"(printf '%s|' "$1" "$SET" "${HOME-none}" "$PWD"; cat)";
    CHECK(tool({"sh", "-c", script, "sh", "a 'b' $c"}, {.variables = {"SET=1", "HOME"}, .directory = "/"}).finish("") ==
          "a 'b' $c|1|none|/|");
    CHECK_THROWS_WITH(tool({"sh", "-c", "echo why >&2; exit 3"}).finish("context"), Contains("context") && Contains("why"));
    CHECK_THROWS_AS(tool({"no-such-tool"}), std::system_error);
    tool talker({"seq", "100000"}, {.max_output = 10});
    while (talker.step()) {}
    CHECK((talker.output().size() == 10 && talker.is_truncated() && talker.failure().empty()));
}

TEST_CASE("a tool ends with its children when its time is over or it is destroyed") {
    const sleeper marked;
    const std::string family = marked.line() + " & " + marked.line();
    CHECK_THROWS(tool({"sh", "-c", family}, {.timeout = 200ms}).finish(""));
    CHECK(marked.reaches(0));
    {
        const tool running({"sh", "-c", family});
        CHECK(marked.reaches(2));
    }
    CHECK(marked.reaches(0));
}

}  // namespace tool_cases
