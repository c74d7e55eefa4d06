// `peerd journal` and `peerd queue`.
#include <peerd/cli/command_line.hpp>
#include <peerd/client/storage_client.hpp>
#include <peerd/launch/job_report.hpp>
#include <peerd/storage/journals.hpp>

#include <covey/durable/detail/location.hpp>
#include <covey/durable/detail/operations.hpp>
#include <covey/wire/codec.hpp>
#include <covey/wire/schema.hpp>

#include <cstdio>
#include <list>

namespace peerd {

namespace {

/// The folder of one job in one storage.
struct job_folder {
    storage_site site;
    std::string name;                ///< "ID@INSTANCE", or "ID" for a stored job without an instance
    std::vector<std::string> parts;  ///< such as "steps" and "queues/inbox"

    bool has(const std::string& part) const { return std::count(parts.begin(), parts.end(), part) != 0; }
    covey::storage::store open(storage_client& client, const std::string& part) const {
        return client.open(site, "jobs/" + name).sub(part);
    }
};

std::string job_of_journal(const std::string& name) { return name.substr(0, name.find('@')); }

/// `wanted`: the name of a journal, the ID of a job, or empty for all.
std::list<job_folder> find_job_folders(storage_client& client, const std::string& wanted) {
    std::list<job_folder> all;
    for (const storage_site& site : client.sites()) {
        for (const std::string& rest : client.backend(site)->folders("jobs/" + wanted)) {
            const std::string path = wanted + rest, name = path.substr(0, path.find('/'));
            if (name == path || (!wanted.empty() && wanted != name && wanted != job_of_journal(name))) continue;
            if (all.empty() || all.back().name != name || all.back().site.daemon != site.daemon) all.push_back({site, name, {}});
            all.back().parts.push_back(path.substr(name.size() + 1));
        }
    }
    return all;
}

/// An ID means the latest job that had it. A job that has moved between default storages has several folders; the latest comes first.
std::list<job_folder> folders_of_job(storage_client& client, const std::string& wanted, bool deletes) {
    std::list<job_folder> all = find_job_folders(client, wanted);
    const std::optional<job_record> job = find_submitted(client.looking(), job_of_journal(wanted));
    if (job && (wanted == job->spec.id || wanted == journal_name(job->spec))) {
        if (deletes && !job->has_ended())
            throw_failure(failure_code::conflict, "job " + job->spec.id + " is " + phase_name(job->phase) + ", and uses its journal",
                          "stop it first");
        const std::string own = journal_name(job->spec);
        const bool has_own = std::any_of(all.begin(), all.end(), [&](const job_folder& each) { return each.name == own; });
        all.remove_if([&](const job_folder& each) { return each.name != (has_own ? own : wanted); });
        const auto is_latest = [&](const job_folder& each) { return !job->shares.empty() && each.site.daemon == job->shares[0].daemon; };
        if (const auto latest = std::find_if(all.begin(), all.end(), is_latest); latest != all.end()) all.splice(all.begin(), all, latest);
    }
    if (all.empty())
        throw_failure(failure_code::not_found, "job " + printable(wanted) + " has no journal", "`peerd journal list` lists them");
    if (std::any_of(all.begin(), all.end(), [&](const job_folder& each) { return each.name != all.front().name; }))
        throw_failure(failure_code::bad_argument, "several jobs had the ID " + wanted, "give a whole name from `peerd journal list`");
    return all;
}

/// In the order of the keys, a journal loses its first claim first, so an interrupted deletion leaves one that does not open.
void delete_folder(storage_client& client, const covey::storage::store& store) {
    client.remove_keys(store, client.self().run(store.list()));
}

/// Returns the text if the bytes are an encoded string of UTF-8, and otherwise null.
nlohmann::json stored_text(std::string_view bytes) {
    std::size_t length = 0, at = 0;
    do {
        if (at == bytes.size() || at == 5) return nullptr;
        length |= static_cast<std::size_t>(bytes[at] & 0x7f) << (7 * at);
    } while ((bytes[at++] & 0x80) != 0);
    bytes.remove_prefix(at);
    if (bytes.size() != length) return nullptr;
    for (std::string_view rest = bytes; !rest.empty(); rest.remove_prefix(length)) {
        length = rest[0] == '\n' || rest[0] == '\t' || rest[0] == '\r' ? 1 : covey::util::printable_length(rest);
        if (length == 0) return nullptr;
    }
    return std::string(bytes);
}

/// Returns null unless `schema` is that of a string or one of these types.
template <class... Numbers>
nlohmann::json stored_value(std::string_view bytes, std::uint64_t schema) {
    nlohmann::json value = schema == covey::wire::type_schema<std::string>() ? stored_text(bytes) : nullptr;
    ((schema == covey::wire::type_schema<Numbers>() ? void(value = covey::wire::decode<Numbers>(covey::as_bytes_view(bytes))) : void()),
     ...);
    return value;
}

/// JSON gets all bytes. A table gets the beginning of the value, or else of the bytes.
void add_stored_value(nlohmann::json& row, const char* key, nlohmann::json value, std::string_view bytes, bool as_json) {
    constexpr std::size_t max_shown = 100;
    if (as_json) {
        row["hex"] = to_hex(bytes);
    } else if (!value.is_number()) {
        const std::string text = value.is_string() ? value.get<std::string>()
                                 : bytes.empty()   ? "-"
                                                   : "hex " + to_hex(bytes.substr(0, max_shown));
        value = printable(text, max_shown) + (text.size() > max_shown ? "..." : "");
    }
    row[key] = std::move(value);
}

void run_journal_list(storage_client& client, const storage_options& options) {
    std::map<std::string, std::string> states;
    for (const job_record& job : list_submitted(client.looking(), true)) states[journal_name(job.spec)] = phase_name(job.phase);
    nlohmann::json all = nlohmann::json::array();
    for (const job_folder& each : find_job_folders(client, options.name)) {
        all.push_back({{"journal", each.name},
                       {"job", job_of_journal(each.name)},
                       {"state", nullptr},
                       {"storage", storage_text(each.site)},
                       {"contents", each.parts}});
        if (states.contains(each.name)) all.back()["state"] = states[each.name];
    }
    print_listing(all, {"journal", "state", "storage", "contents"}, options.mesh.json);
}

void print_step_results(const recorded_step& step, bool as_json) {
    nlohmann::json all = nlohmann::json::array();
    for (const recorded_step::outcome& each : step.outcomes) {
        all.push_back({{"input", each.input}, {"state", each.has_failed ? "failed" : "done"}});
        const nlohmann::json text = each.has_failed         ? nlohmann::json(std::string(each.value))
                                    : each.value.size() > 1 ? stored_text(each.value)
                                                            : nullptr;
        add_stored_value(all.back(), "result", text, each.value, as_json);
    }
    print_listing(all, {"input", "state", "result"}, as_json);
}

void run_journal_get(storage_client& client, const storage_options& options) {
    const auto contents = read_journal(client.self(), folders_of_job(client, options.name, false).front().open(client, "steps"));
    nlohmann::json all = nlohmann::json::array();
    for (const recorded_step& each : steps_in(contents)) {
        if (each.name == options.item) return print_step_results(each, options.mesh.json);
        const step_summary summary = summarize(each);
        all.push_back({{"step", std::string(each.name)},
                       {"kind", summary.kind},
                       {"state", summary.state},
                       {"results", each.outcomes.size()},
                       {"detail", summary.detail}});
    }
    if (!options.item.empty()) throw std::runtime_error("no step " + printable(options.item) + " is recorded");
    print_listing(all, {"step", "kind", "state", "detail"}, options.mesh.json);
}

void run_journal_delete(storage_client& client, const storage_options& options) {
    for (const job_folder& each : folders_of_job(client, options.name, true)) {
        delete_folder(client, each.open(client, ""));
        std::printf("deleted journal %s\n", printable(each.name).c_str());
    }
}

std::string queue_folder(const std::string& name) { return covey::durable::detail::folder_of("queues", name); }
bool is_in_flight(const covey::durable::detail::queued_item& item) {
    return static_cast<std::int64_t>(item.hidden_until / 1'000'000) > wall_clock_ms();
}

std::list<job_folder> folders_with_queue(storage_client& client, const storage_options& options, bool deletes) {
    std::list<job_folder> all = folders_of_job(client, options.name, deletes);
    all.remove_if([&](const job_folder& each) { return !each.has(queue_folder(options.item)); });
    if (all.empty())
        throw_failure(failure_code::not_found, printable("job " + options.name + " has no queue " + options.item),
                      "`peerd queue list` lists them");
    return all;
}

void run_queue_list(storage_client& client, const storage_options& options) {
    constexpr std::string_view prefix = "queues/";
    nlohmann::json all = nlohmann::json::array();
    for (const job_folder& each : find_job_folders(client, options.name)) {
        for (const std::string& part : each.parts) {
            if (!part.starts_with(prefix)) continue;
            all.push_back({{"journal", each.name},
                           {"job", job_of_journal(each.name)},
                           {"queue", part.substr(prefix.size())},
                           {"items", nullptr},
                           {"hidden", nullptr},
                           {"storage", storage_text(each.site)}});
            try {
                const auto contents = read_journal(client.self(), each.open(client, part));
                const auto items = items_in(contents);
                all.back()["items"] = items.size();
                all.back()["hidden"] = std::count_if(items.begin(), items.end(), is_in_flight);
            } catch (const covey::storage::storage_error& e) {
                warn_user(e.what());
            }
        }
    }
    print_listing(all, {"journal", "queue", "items", "hidden", "storage"}, options.mesh.json);
}

void run_queue_get(storage_client& client, const storage_options& options) {
    const covey::storage::store store = folders_with_queue(client, options, false).front().open(client, queue_folder(options.item));
    const auto contents = read_journal(client.self(), store);
    const std::optional<covey::storage::bytes> type = client.self().run(store.get("schema"));
    const std::uint64_t schema = type && type->size() == 16 ? covey::wire::decode<std::uint64_t>(covey::bytes_view(*type).subspan(8)) : 0;
    nlohmann::json all = nlohmann::json::array();
    for (const auto& item : items_in(contents)) {
        all.push_back({{"id", item.id}, {"state", is_in_flight(item) ? "hidden" : "ready"}, {"deliveries", item.deliveries}});
        add_stored_value(all.back(), "value",
                         stored_value<std::int32_t, std::uint32_t, std::int64_t, std::uint64_t, float, double>(item.value, schema),
                         item.value, options.mesh.json);
    }
    print_listing(all, {"id", "state", "deliveries", "value"}, options.mesh.json);
}

void run_queue_delete(storage_client& client, const storage_options& options) {
    for (const job_folder& each : folders_with_queue(client, options, true)) {
        delete_folder(client, each.open(client, queue_folder(options.item)));
        std::printf("deleted queue %s of %s\n", printable(options.item).c_str(), printable(each.name).c_str());
    }
}

void check_journal_name(const std::string& name) {
    check_job_id(job_of_journal(name));
    covey::durable::detail::folder_of("jobs", name);
}

}  // namespace

void add_journals(command_line& line) {
    const auto add = [&line](CLI::App& group, std::string_view verb, const char* help,
                             void (*run)(storage_client&, const storage_options&)) {
        const auto added = add_storage_command(line, group, std::string(verb).c_str(), help, run, verb != "remove");
        added.syntax.add_option("JOB", added.options.name, "The job's id, or the name of its journal")
            ->required(verb != "list")
            ->check(check_by(check_journal_name));
        return added;
    };
    CLI::App& journals = line.add_group("journal", "List, read and delete what jobs have recorded");
    add(journals, "list", "List the journals of jobs", run_journal_list);
    const auto get = add(journals, "get", "Print a job's durable steps, or the results of one", run_journal_get);
    get.syntax.add_option("STEP", get.options.item, "The step's name");
    add(journals, "remove", "Delete the steps, states, dictionaries and queues of an ended job", run_journal_delete);

    CLI::App& queues = line.add_group("queue", "List, read and delete the durable queues of jobs");
    add(queues, "list", "List the queues and their lengths", run_queue_list);
    for (const auto& each : {add(queues, "get", "Print a queue's items without taking them", run_queue_get),
                             add(queues, "remove", "Delete a queue of an ended job", run_queue_delete)})
        each.syntax.add_option("NAME", each.options.item, "The queue")->required()->check(check_by(queue_folder));
}

}  // namespace peerd
