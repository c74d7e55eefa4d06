#include <peerd/jobs/job_settings.hpp>

#include <locale>
#include <sstream>

namespace peerd {

namespace {

/// The keys are a stored format. That of a map is the prefix of one key for each entry.
template <class Settings, class Visitor>
void for_each_setting(Settings& all, const Visitor& visit) {
    visit("ranks", all.ranks);
    visit("ranks/per-host", all.ranks_per_host);
    visit("max_peers", all.max_peers);
    visit("time_limit", all.time_limit_s);
    visit("stop_grace", all.stop_grace_s);
    visit("commit_every", all.commit_every_s);
    visit("volume/", all.volumes);
    visit("volume-read-only/", all.read_only_volumes);
    visit("volume-version/", all.volume_versions);
    visit("volume-shared/", all.shared_volumes);
    visit("volume-exclusive/", all.exclusive_volumes);
    visit("volume-folder/", all.volume_folders);
    visit("output/", all.outputs);
    visit("secrets", all.secrets);
    visit("schedule/setbacks", all.setbacks);
    visit("owner", all.owner);
    visit("after", all.after);
    visit("after-any", all.after_any);
    visit("ancestors", all.ancestors);
    visit("attachment", all.attachment);
    visit("helpers", all.has_helpers);
    visit("source/", all.sources);
    visit("contents", all.contents);
    visit("sent-files", all.sent_files);
    visit("schedule/paused", all.is_paused);
    visit("array/tasks", all.array.tasks);
    visit("array/lines", all.array.lines);
    visit("array/parallel", all.array.parallel);
    visit("array/max-failures", all.array.max_failures);
    visit("array/repeats", all.array.repeats_tasks);
    visit("array/batch", all.array.batch);
    visit("array/all-tasks", all.array.all_tasks);
    visit("array/after-each", all.array.after_each);
    visit("array/held-tasks", all.array.held_tasks);
    visit("array/total", all.array.total);
    visit("array/succeeded", all.array.succeeded);
    visit("array/failed", all.array.failed);
    visit("array/running", all.array.running);
    visit("array/waiting-tasks", all.array.waiting_tasks);
    visit("array/failed-tasks", all.array.failed_tasks);
    visit("array/retries/", all.array.retries);
    visit("array/batches", all.array.batches);
    visit("array/batch-size", all.array.batch_size);
    visit("array/lost-at", all.array.lost_at_ms);
    visit("array/abort-code", all.array.abort_code);
    visit("app/version", all.replica.version);
    visit("app/build", all.replica.build);
    visit("app/rollout", all.replica.rollout);
    visit("app/ready_limit", all.replica.ready_limit_s);
    visit("app/health_timeout", all.replica.health_timeout_s);
    visit("app/drain_timeout", all.replica.drain_timeout_s);
    visit("app/health", all.replica.health_path);
    visit("app/avoid", all.replica.avoided_daemon);
    visit("app/home", all.replica.home);
    visit("app/gateway-gpus", all.replica.shares_gateway_gpus);
    visit("app/sessions", all.replica.has_sessions);
    visit("app/local", all.replica.is_local);
    visit("app/sole", all.replica.is_sole);
    visit("app/permanent", all.replica.is_permanent);
    visit("app/gateway", all.replica.gateway);
    visit("app/crowded", all.replica.is_crowded);
    visit("app/spare", all.replica.spare);
    visit("app/wanted", all.replica.is_wanted);
    visit("app/watched", all.replica.is_watched);
    visit("app/waits_for_loading", all.replica.waits_for_loading);
    visit("app/disposable-files", all.replica.has_disposable_files);
    visit("app/excluded/", all.replica.excluded);
    visit("app/file-variables", all.replica.file_variables);
    visit("app/migrated", all.replica.is_migrated);
    visit("app/read-only", all.replica.is_read_only);
    visit("app/hides-token", all.replica.hides_token);
    visit("app/open", all.replica.is_open);
    visit("app/address", all.replica.address);
    visit("gateway/hosts", all.gateway.hosts);
    visit("gateway/models", all.gateway.models);
    visit("gateway/public", all.gateway.public_paths);
    visit("gateway/prefix", all.gateway.prefix);
    visit("gateway/tls-cert", all.gateway.tls_cert);
    visit("gateway/tls-key", all.gateway.tls_key);
    visit("gateway/token-secret", all.gateway.token_secret);
    visit("gateway/cors-origins", all.gateway.cors_origins);
    visit("gateway/request-timeout", all.gateway.request_timeout_s);
    visit("gateway/keep-prefix", all.gateway.keeps_prefix);
    visit("gateway/access-log", all.gateway.has_access_log);
    visit("gateway/pass-token", all.gateway.passes_token);
    visit("gateway/tcp", all.gateway.is_tcp);
    visit("gateway/mixed", all.gateway.is_mixed);
    visit("gateway/trusted-proxies", all.gateway.trusted_proxies);
    visit("history/instance", all.history.instance);
    visit("history/storage", all.history.storage);
    visit("history/left-storage", all.history.left_storage);
    visit("history/journal-daemon", all.history.journal_daemon);
    visit("history/daemon/", all.history.daemons);
    visit("usage", all.history.usage);
    visit("refusals", all.progress.refusals);
    visit("refused/", all.progress.refused_at_ms);
    visit("withdrawn", all.progress.withdrawn);
    visit("ranks/first-failure", all.progress.first_failure);
    visit("ranks/finished/", all.progress.finished_shares);
    visit("peak_peers", all.progress.peak_peers);
    visit("failed_workers", all.progress.failed_workers);
    visit("share.", all.progress.extra_workers);
    visit("volume-wait", all.progress.waits_for_volume_ms);
    visit("attached-to", all.progress.attached_to);
    visit("spread", all.progress.is_spread);
    visit("node_types", all.progress.growth_types);
}

std::string text_of_setting(const std::string& value) { return value; }
void read_setting(const std::string& text, std::string& value) { value = text; }

std::string text_of_setting(std::uint64_t value) { return std::to_string(value); }
void read_setting(const std::string& text, std::uint64_t& value) {
    if (std::from_chars(text.data(), text.data() + text.size(), value).ec != std::errc()) throw std::invalid_argument(text);
}

std::string text_of_setting(rank_range value) {
    return std::to_string(value.min) + (value.max != value.min ? ":" + std::to_string(value.max) : "");
}
void read_setting(const std::string& text, rank_range& value) { value = parse_rank_range(text); }

std::string text_of_setting(const usage_meter& value) {
    std::ostringstream text;
    text.imbue(std::locale::classic());
    text.precision(17);
    text << value.total.node_seconds << ' ' << value.total.cost << ' ' << value.at_ms << ' ' << value.per_second.node_seconds << ' '
         << value.per_second.cost;
    return text.str();
}
void read_setting(const std::string& text, usage_meter& value) {
    std::istringstream in(text);
    in.imbue(std::locale::classic());
    in >> value.total.node_seconds >> value.total.cost >> value.at_ms >> value.per_second.node_seconds >> value.per_second.cost;
    if (!in || value.at_ms < 0) throw std::invalid_argument(text);
}

/// All other types, also 32-bit numbers, have their wire format. @{
template <class T>
std::string text_of_setting(const T& value) {
    covey::byte_buffer encoded;
    covey::wire::encode(encoded, value);
    return std::string(covey::as_text(encoded.view()));
}
template <class T>
void read_setting(const std::string& text, T& value) {
    covey::wire::decode_into(covey::as_bytes_view(text), value);
}
/// @}

struct settings_writer {
    job_extras& to;

    void operator()(const char* key, bool is_set) const {
        if (is_set) to[key] = "1";
    }
    void operator()(const char* key, const std::vector<std::string>& names) const {
        for (const std::string& each : names) to[key].append(each).append(" ");
    }
    template <class T>
    void operator()(const char* key, const std::optional<T>& value) const {
        if (value) to[key] = text_of_setting(*value);
    }
    template <class Key, class T>
    void operator()(const char* prefix, const std::map<Key, T>& values) const {
        for (const auto& [key, value] : values) to[prefix + text_of_setting(key)] = text_of_setting(value);
    }
};

/// Removes the entries that it can read.
struct settings_reader {
    job_extras& from;

    template <class T>
    static bool try_read(const std::string& text, T& value) try {
        read_setting(text, value);
        return true;
    } catch (const std::exception&) {
        return false;
    }

    void operator()(const char* key, bool& is_set) const { is_set = from.erase(key) != 0; }
    void operator()(const char* key, std::vector<std::string>& names) const {
        const auto entry = from.extract(key);
        std::istringstream words(entry ? entry.mapped() : "");
        for (std::string each; words >> each;) names.push_back(each);
    }
    template <class T>
    void operator()(const char* key, std::optional<T>& value) const {
        const auto found = from.find(key);
        if (found == from.end()) return;
        if (!try_read(found->second, value.emplace())) return value.reset();
        from.erase(found);
    }
    template <class Key, class T>
    void operator()(std::string_view prefix, std::map<Key, T>& values) const {
        for (auto each = from.lower_bound(std::string(prefix)); each != from.end() && each->first.starts_with(prefix);) {
            std::pair<Key, T> entry{};
            const bool is_read = try_read(each->first.substr(prefix.size()), entry.first) && try_read(each->second, entry.second);
            if (is_read) values.insert(std::move(entry));
            each = is_read ? from.erase(each) : std::next(each);
        }
    }
};

}  // namespace

job_extras encode_settings(const job_settings& settings) {
    job_extras extras = settings.unknown;
    for_each_setting(settings, settings_writer{extras});
    return extras;
}

job_settings decode_settings(job_extras extras) {
    job_settings settings;
    for_each_setting(settings, settings_reader{extras});
    settings.unknown = std::move(extras);
    return settings;
}

}  // namespace peerd
