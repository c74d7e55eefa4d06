// covey-tune [OPTIONS] COMMAND: tunes any command, on this machine or on a cluster.
#include <tune/arguments.hpp>
#include <tune/summary.hpp>

#include <covey/core/detail/child_process.hpp>
#include <covey/run.hpp>
#include <covey/sched/blocking.hpp>
#include <covey/tune/detail/program_hooks.hpp>
#include <covey/tune/detail/study_folder.hpp>
#include <covey/util/files.hpp>
#include <covey/util/text.hpp>

#include <algorithm>
#include <csignal>
#include <cstdio>
#include <cstring>
#include <filesystem>
#include <thread>

#include <unistd.h>

namespace covey_tune {

namespace {

constexpr int failed = 1, misused = 2;

int refuse(const std::string& why, bool wants_json, int code) {
    std::fprintf(stderr, "covey-tune: %s\n%s", why.c_str(), code == misused ? "See covey-tune --help.\n" : "");
    if (wants_json) std::fputs(error_json(why).c_str(), stdout);
    return code;
}

/// Returns false unless the arguments ask for a text.
bool print_information(const arguments& given) {
    if (given.has("help")) std::fputs(help_text().c_str(), stdout);
    if (given.has("version")) std::puts("covey-tune " COVEY_VERSION);
    return given.has("help") || given.has("version");
}

std::string receive_block() {
    std::uint64_t size = 0;
    const bool has_size = covey::util::read_all(STDIN_FILENO, std::as_writable_bytes(std::span(&size, 1))) == sizeof size;
    std::string block(has_size ? size : 0, '\0');
    if (!has_size || covey::util::read_all(STDIN_FILENO, std::as_writable_bytes(std::span(block))) != std::ssize(block))
        throw usage_error("--dialog is for covey.tune");
    return block;
}

/// Reads what Python says about its function, and stops the study when Python has gone.
void receive_function(covey::tune::program& what) {
    what.edit_study_context().preamble = std::make_shared<const std::string>(receive_block());
    what.edit_study_context().function = receive_block();
    what.edit_study_context().types = receive_block();
    std::thread([] {
        std::byte ignored{};
        static_cast<void>(covey::util::read_all(STDIN_FILENO, std::span(&ignored, 1)));
        ::kill(::getpid(), SIGTERM);
    }).detach();
}

void write_output(const arguments& given, const std::string& option, const std::string& contents) {
    std::error_code ignored;
    if (std::filesystem::equivalent(given.value_of(option), given.value_of("study"), ignored))
        throw usage_error("--" + option + " would replace the study; name another file");
    covey::util::replacement(given.value_of(option)).write(contents).commit();
}

void print_summary(const arguments& given, const study_files& files, const covey::tune::results& found) {
    std::fputs((given.has("json") ? summary_json(files, found, given.has("dialog")) : summary_text(files, found)).c_str(), stdout);
}

/// Writes the report among the study's own files, links it, and returns its path.
std::string write_default_report(const std::string& folder, const covey::tune::results& found) {
    const std::filesystem::path root = std::filesystem::canonical(folder), link = root / "report.html";
    const std::filesystem::path report = root / covey::tune::detail::study_folder_name(found.history().study_id) / link.filename();
    std::filesystem::create_directory(report.parent_path());
    covey::util::replacement(report.string()).write(found.html()).commit();
    covey::tune::detail::set_link(link, report);
    return report.string();
}

covey::task<int> run_study(covey::peer* self, const arguments* given) {
    settings study = settings::from(*given);
    if (given->has("dialog")) receive_function(study.what);
    study_files files{std::string(study.how.report), !study.what.spec().checkpoints.empty()};
    checkpoint_collector collector(self, &study);
    const covey::tune::results found = co_await collector.run();
    co_await covey::blocking([&] {
        if (files.report.empty()) files.report = write_default_report(study.folder, found);
        if (!given->value_of("csv").empty()) write_output(*given, "csv", found.csv());
    });
    const std::size_t winner = found.best().number;
    if (files.has_checkpoints) files.winners = co_await collector.finish(&found);
    if (found.directions().size() == 1 && !files.winners.empty() && link_best(study.folder, files.winners.at(winner)))
        files.link = (std::filesystem::path(study.folder) / "best").string();
    print_summary(*given, files, found);
    const bool lacks_checkpoint = files.has_checkpoints && files.winners.size() < winners_of(found).size();
    co_return lacks_checkpoint ? failed : 0;
}

void show_study(const arguments& given) {
    namespace fs = std::filesystem;
    const std::string path = given.value_of("study");
    if (path.empty()) throw usage_error("--show needs --study FILE");
    if (!given.command.empty())
        std::fprintf(stderr, "covey-tune: --show runs nothing, so the command that begins with %s is not used\n",
                     covey::util::printable(given.command.front()).c_str());
    if (!fs::exists(path)) throw std::runtime_error("the study " + path + " does not exist");
    const covey::tune::results found = covey::tune::results::load(path, given.value_of("folder"));
    study_files files{given.value_of("report")};
    if (given.has("csv")) write_output(given, "csv", found.csv());
    if (given.has("report")) write_output(given, "report", found.html());
    for (const covey::tune::trial_record& each : winners_of(found)) {
        if (const std::optional<best_checkpoint> best = find_best(each)) files.winners.emplace(each.number, *best);
    }
    print_summary(given, files, found);
}

// NOLINTNEXTLINE(cppcoreguidelines-avoid-reference-coroutine-parameters): the peer outlives its main coroutine
covey::task<int> run_main(covey::peer& self) {
    arguments given;
    try {
        given = arguments::parse(std::span(self.args()).subspan(1));
        if (given.has("show")) throw usage_error("--show cannot be combined with --covey- flags");
        if (!given.has("launched") && !given.launch_words().empty())
            throw usage_error(given.launch_words().front() + " cannot be combined with --covey- flags");
        if (print_information(given)) co_return 0;
        co_return co_await run_study(&self, &given);
    } catch (const usage_error& e) {
        co_return refuse(e.what(), given.has("json"), misused);
    } catch (const covey::error& e) {
        co_return refuse(e.what(), given.has("json"), e.code() == covey::errc::bad_argument ? misused : failed);
    } catch (const std::exception& e) {
        co_return refuse(e.what(), given.has("json"), failed);
    } catch (const covey::stopped&) {
        const char* const advice =
            given.has("study") ? given.has("dialog") ? "call it with resume=True to continue" : "add --resume to the command to continue"
                               : "without --study, it cannot be resumed";
        co_return refuse(std::string("the study was stopped; ") + advice, given.has("json"), failed);
    }
}

/// Returns only if peerd cannot be started.
int run_with_peerd(arguments given) {
    const std::filesystem::path self = std::filesystem::read_symlink("/proc/self/exe"), beside = self.parent_path() / "peerd";
    std::vector<std::string> words{std::filesystem::exists(beside) ? beside.string() : "peerd", "run"};
    for (std::string& each : given.launch_words()) words.push_back(std::move(each));
    const bool sends_files = given.has("working-dir") || given.has("files");
    if (given.has("address"))
        words.insert(words.end(), {"--env", std::string(covey::tune::detail::sent_files_variable) + (sends_files ? "=1" : "=0")});
    words.push_back(self.string());
    given.options.push_back({"launched", {}});
    for (std::string& each : given.words()) words.push_back(std::move(each));
    ::execvp(words[0].c_str(), covey::detail::pointers_to(words).data());
    return refuse(std::string("several peers need peerd beside this program or in PATH: ") + std::strerror(errno), given.has("json"),
                  failed);
}

/// Does what needs no peer, and then returns the exit code.
std::optional<int> run_without_peer(const std::vector<std::string>& words) {
    const char* const role = std::getenv("COVEY_ROLE");
    const auto is_for_peer = [](const std::string& word) { return word.starts_with("--covey-"); };
    const auto end = std::find(words.begin(), words.end(), "--");
    if ((role != nullptr && std::string_view(role) == "serve") || std::any_of(words.begin(), end, is_for_peer)) return std::nullopt;
    arguments given;
    try {
        given = arguments::parse(words);
        if (print_information(given)) return 0;
        if (given.has("show")) {
            show_study(given);
            return 0;
        }
        static_cast<void>(settings::from(given));
        if (given.has("address") && !given.has("dialog") && !given.has("launched")) refuse_unsent_variables(given);
    } catch (const usage_error& e) {
        return refuse(e.what(), given.has("json") || std::find(words.begin(), end, "--json") != end, misused);
    } catch (const std::exception& e) {
        return refuse(e.what(), given.has("json"), failed);
    }
    if (given.has("launched") || given.launch_words().empty()) return std::nullopt;
    return run_with_peerd(std::move(given));
}

}  // namespace

}  // namespace covey_tune

int main(int argc, char** argv) {
    if (const std::optional<int> code = covey_tune::run_without_peer({argv + std::min(argc, 1), argv + argc})) return *code;
    return covey::run(argc, argv, covey_tune::run_main);
}
