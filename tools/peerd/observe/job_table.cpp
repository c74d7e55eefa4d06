#include <peerd/observe/job_table.hpp>

#include <peerd/jobs/cost.hpp>
#include <peerd/jobs/job_arrays.hpp>

#include <algorithm>
#include <cctype>
#include <set>

namespace peerd {

namespace {

bool is_active(const job_row& row) { return row.state == "running" || row.state == "queued"; }

bool has_all_words(const job_row& row, std::string_view words) {
    const auto is_same = [](unsigned char a, unsigned char b) { return std::tolower(a) == std::tolower(b); };
    while (!words.empty()) {
        const std::string_view word = words.substr(0, words.find(' '));
        words.remove_prefix(std::min(word.size() + 1, words.size()));
        const auto has_word = [&](const std::string* text) { return !std::ranges::search(*text, word, is_same).empty(); };
        if (!word.empty() && std::ranges::none_of(std::array{&row.id, &row.program, &row.owner, &row.reason}, has_word)) return false;
    }
    return true;
}

/// The queue is in the order of its submissions.
std::pair<int, std::int64_t> rank_of(const job_row& row) {
    if (row.state == "queued") return {1, row.since_ms};
    return row.state == "running" ? std::pair(0, -row.since_ms) : std::pair(2, -row.ended_ms);
}

}  // namespace

nlohmann::json job_row::to_json() const {
    return {{"id", id},
            {"program", program},
            {"owner", owner},
            {"state", state},
            {"reason", reason},
            {"since_ms", since_ms},
            {"started_ms", started_ms},
            {"ended_ms", ended_ms},
            {"exit_code", exit_code ? nlohmann::json(*exit_code) : nlohmann::json()},
            {"node_seconds", usage.value_or(job_usage()).node_seconds},
            {"cost", usage.value_or(job_usage()).cost},
            {"tasks", tasks},
            {"requested", requested}};
}

job_row row_of(const job_record& job, std::int64_t wall_ms) {
    const std::string program = job.spec.argv.empty() ? std::string() : job.spec.argv[0];
    job_row row{job.spec.id, program.substr(program.rfind('/') + 1), owner_of(job.spec), phase_name(job.phase), job.reason};
    row.since_ms = job.submitted_ms;
    row.started_ms = job.started_ms;
    row.ended_ms = job.has_ended() ? job.ended_ms : 0;
    if (job.has_ended()) row.exit_code = job.exit_code;
    row.usage = usage_of(job, wall_ms);
    if (is_array(job.spec)) row.tasks = tasks_json(job.spec);
    const job_resources& needs = job.spec.needs;
    row.requested = {{"processes", job.spec.peers},    {"cpus", needs.cpus},        {"gpus", needs.gpus},
                     {"memory_mib", needs.memory_mib}, {"resources", needs.custom}, {"where", job.spec.where},
                     {"priority", job.spec.priority}};
    return row;
}

nlohmann::json task_rows_json(const job_record& array, const std::vector<job_record>& jobs) {
    constexpr std::uint64_t max_rows_of_state = 50;
    const array_settings& own = array.spec.settings.array;
    const auto parse = [](const std::optional<std::string>& text) { return task_set::parse(text.value_or("")); };
    const task_set unfinished = unfinished_tasks(array.spec), failed = parse(own.failed_tasks);
    task_set running;
    for (const job_record& each : jobs) {
        if (!array.has_ended() && array_of_batch(each.spec.id) == array.spec.id) running.add(parse(each.spec.settings.array.batch));
    }
    nlohmann::json rows = nlohmann::json::array();
    const auto add = [&rows](task_set tasks, const char* state) {
        for (const std::uint32_t each : tasks.take(max_rows_of_state).numbers()) rows.push_back({{"task", each}, {"state", state}});
    };
    add(failed, "failed");
    add(running.without(unfinished), "running");
    add(parse(own.tasks).without(unfinished).without(running), "succeeded");
    add(unfinished.without(failed), array.has_ended() ? "not run" : "queued");
    return rows;
}

const job_row* job_table::find(const std::string& id) const {
    for (const std::vector<job_row>* rows : {submitted.get(), &others}) {
        if (const auto found = std::ranges::find(*rows, id, &job_row::id); found != rows->end()) return &*found;
    }
    return nullptr;
}

nlohmann::json job_table::select(const job_query& query) const {
    constexpr std::size_t max_owners = 1000;
    std::multimap<std::pair<int, std::int64_t>, const job_row*> matching;
    std::map<std::string, std::uint64_t> states;  // of the jobs that match all but the state
    std::set<std::string> owners;
    for (const std::vector<job_row>* rows : {submitted.get(), &others}) {
        for (const job_row& row : *rows) {
            if (owners.size() < max_owners) owners.insert(row.owner);
            if ((!query.owner.empty() && row.owner != query.owner) || !has_all_words(row, query.text)) continue;
            ++states[row.state];
            if (query.state.empty() || query.state == row.state || query.state == (is_active(row) ? "active" : "ended"))
                matching.emplace(rank_of(row), &row);
        }
    }
    // A page beyond the end becomes the last one, because jobs may have stopped matching.
    const std::size_t offset =
        query.offset < matching.size() ? query.offset : (std::max<std::size_t>(matching.size(), 1) - 1) / page_rows * page_rows;
    nlohmann::json page = nlohmann::json::array();
    for (auto at = std::next(matching.begin(), static_cast<std::ptrdiff_t>(offset)); at != matching.end() && page.size() < page_rows; ++at)
        page.push_back(at->second->to_json());
    return {{"jobs", std::move(page)},  {"offset", offset}, {"page_rows", page_rows},
            {"total", matching.size()}, {"states", states}, {"owners", owners}};
}

}  // namespace peerd
