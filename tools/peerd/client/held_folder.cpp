#include <peerd/client/held_folder.hpp>

#include <peerd/client/jobs.hpp>

#include <condition_variable>
#include <cstdio>

namespace peerd::client {

held_folder::held_folder(storage_client& client, named_volume& volume, std::string folder, std::string what)
    : m_client(client), m_id(random_id()), m_wanted{volume.name, std::move(folder), std::move(what), {}, enclosing_job().value_or("")} {
    m_renewer = std::jthread([this](const std::stop_token& stop) {
        std::mutex unshared;
        std::unique_lock lock(unshared);
        std::condition_variable_any never;
        while (!never.wait_for(lock, stop, std::chrono::seconds(5), [&stop] { return stop.stop_requested(); })) {
            try {
                ask(hold_action::renew);
            } catch (const std::exception&) {
                // The next one may still be in time.
            }
        }
    });
    try {
        await_turn(volume);
    } catch (...) {
        release();
        throw;
    }
}

void held_folder::await_turn(named_volume& volume) {
    using namespace std::chrono_literals;
    const std::chrono::milliseconds began = steady_ms();
    std::string told;
    hold_answer answer;
    while (!(answer = ask(hold_action::look)).hold.is_granted) {
        const std::string reason = printable(answer.hold.reason);
        if (answer.hold.is_refused) throw_failure(failure_code::conflict, "cannot change " + reason);
        if (std::exchange(told, reason) != reason && !reason.empty()) tell_user("waits for ", reason);
        std::this_thread::sleep_for(std::clamp<std::chrono::milliseconds>((steady_ms() - began) / 5, 2ms, 500ms));
    }
    m_client.self().run(volume.store.value().refresh());
    m_client.self().run(volume.store.value().add_fences(std::move(answer.fences)));
}

void held_folder::confirm() {
    if (!ask(hold_action::look).hold.is_granted)
        throw_failure(failure_code::conflict, "this command was silent for too long, and others have gone on with the volume", "repeat it");
}

void held_folder::release() noexcept try {
    m_renewer = {};
    ask(hold_action::release);
} catch (const std::exception&) {
    // It expires.
}

}  // namespace peerd::client
