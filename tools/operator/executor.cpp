#include <operator/executor.hpp>

#include <covey/util/hex.hpp>

#include <cerrno>
#include <cstdio>
#include <system_error>

#include <unistd.h>

namespace covey_operator {

namespace {

const resource& type_of(const json& object) {
    const std::string kind = kind_of(object);
    for (const resource& type : owner_types) {
        if (type.kind == kind) return type;
    }
    for (const resource& type : child_types) {
        if (type.kind == kind) return type;
    }
    throw std::logic_error("unknown kind " + kind);
}

/// Returns 256 random bits in hexadecimal, which is the format of `peerd keygen`.
std::string random_key() {
    std::array<std::byte, 32> bytes{};
    if (getentropy(bytes.data(), bytes.size()) != 0) throw std::system_error(errno, std::generic_category(), "cannot generate a key");
    return covey::util::to_hex(bytes);
}

/// Returns false if an earlier try has made it: the name contains the owner's uid.
bool create_key(client& api, const json& owner, json secret) {
    secret["stringData"]["cluster.key"] = random_key() + "\n";
    if (kind_of(owner) == covey_services.kind) secret["stringData"]["http-token"] = random_key();
    try {
        api.create(secrets, secret);
        return true;
    } catch (const api_error& e) {
        if (e.reason() != "AlreadyExists") throw;
        return false;
    }
}

/// Never takes over an object of someone else. Returns false if the child exists already.
bool create_child(client& api, const json& owner, const json& desired) {
    const resource& type = type_of(desired);
    try {
        api.create(type, desired);
        return true;
    } catch (const api_error& e) {
        if (e.reason() != "AlreadyExists") throw;
        const std::optional<json> live = api.get(type, namespace_of(desired), name_of(desired));
        if (!live) throw;
        if (text(field(controller_of(*live), "uid")) != uid_of(owner))
            throw std::runtime_error("the " + kind_of(desired) + " " + name_of(desired) + " belongs to something else; use another name");
        // The cache is behind, or has lost the object together with its label.
        if (label_of(*live, manager_label) != manager_name) api.replace(type, updated(*live, desired));
        return false;
    }
}

/// Keeps `owner` at its latest version.
void perform(client& api, json& owner, const action& step) {
    const json& object = step.object;
    const auto report = [&](const char* what) {
        log_line(namespace_of(owner) + "/" + name_of(owner) + ": " + what + " " + kind_of(object) + " " + name_of(object));
    };
    switch (step.what) {
        case verb::create_key:
            if (create_key(api, owner, object)) report("created");
            return;
        case verb::create:
            if (create_child(api, owner, object)) report("created");
            return;
        case verb::replace:
            if (version_of(api.replace(type_of(object), object)) != version_of(object)) report("updated");
            return;
        case verb::remove:
            // In the foreground, so that a child exists for as long as its pods do.
            api.remove(type_of(object), namespace_of(object), name_of(object),
                       {{"propagationPolicy", "Foreground"}, {"preconditions", {{"uid", uid_of(object)}}}});
            return report("deleted");
        case verb::set_finalizers:
            owner = api.patch(type_of(owner), namespace_of(owner), name_of(owner),
                              {{"metadata", {{"resourceVersion", version_of(owner)}, {"finalizers", object}}}});
    }
}

/// True for errors that only mean that the observation was out of date.
bool is_stale(const std::exception& failure) {
    const auto* const refused = dynamic_cast<const api_error*>(&failure);
    return refused != nullptr && (refused->status() == 409 || refused->status() == 404);
}

}  // namespace

void log_line(const std::string& message) { std::fprintf(stderr, "%s %s\n", timestamp().c_str(), message.c_str()); }

bool execute(client& api, const observed& seen, const std::function<bool()>& may_write) {
    json owner = seen.owner;
    plan next;
    std::string failure;
    try {
        next = reconcile(seen);
        for (const action& step : next.actions) {
            if (!may_write()) return false;
            perform(api, owner, step);
        }
    } catch (const std::exception& e) {
        if (is_stale(e)) return false;
        failure = e.what();
        log_line(namespace_of(owner) + "/" + name_of(owner) + ": " + failure);
        next.status = failed_status(seen, std::move(next.status), failure);
    }
    if (next.status == field(owner, "status")) return failure.empty();
    owner["status"] = std::move(next.status);
    try {
        if (!may_write()) return false;
        api.replace(type_of(owner), owner, "status");
    } catch (const api_error& e) {
        if (is_stale(e)) return false;
        throw;
    }
    return failure.empty();
}

}  // namespace covey_operator
