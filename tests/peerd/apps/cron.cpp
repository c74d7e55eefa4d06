// Cron expressions and the scheduling decision, in virtual time.
#include "support.hpp"

#include <peerd/apps/cron.hpp>

#include <ctime>
#include <map>
#include <random>
#include <set>

namespace covey_test_apps {

namespace {

constexpr std::int64_t day = 86400;

std::int64_t utc(const std::string& text) {
    std::tm parts{};
    REQUIRE(strptime(text.c_str(), "%Y-%m-%d %H:%M", &parts) != nullptr);
    return timegm(&parts);
}

std::int64_t next_firing(const char* cron, const char* after, const char* zone = "UTC") {
    return peerd::cron_expression(cron).next_after(utc(after), peerd::time_zone(zone));
}

bool has_zones() {
    if (fs::exists("/usr/share/zoneinfo/Europe/Berlin")) return true;
    covey_test::skip("time zones need tzdata");
    return false;
}

/// The store and the jobs of one schedule, with leaders that act on old reads and die between their steps.
struct schedule_world {
    struct leader {
        peerd::schedule_progress read;
        unsigned version = 0;
    };

    void act(const leader& who, std::int64_t now, bool dies_halfway) {
        const peerd::schedule_step step = peerd::step_schedule(rule, who.read, now, false);
        if (step.submits) jobs.emplace(peerd::scheduled_job_id("nightly", step.next.started), step.next.started);
        if (!dies_halfway && who.version == stored.version && step.next != who.read) stored = {step.next, who.version + 1};
    }

    peerd::schedule_rule rule{"30 2 * * *", "Europe/Berlin"};
    leader stored;
    std::map<std::string, std::int64_t> jobs;
};

}  // namespace

TEST_CASE("cron expressions follow crontab(5)") {
    CHECK(next_firing("30 2 * * *", "2026-01-01 02:30") == utc("2026-01-02 02:30"));
    CHECK(next_firing("*/20 9-17 * * MON-fri", "2026-01-02 17:40") == utc("2026-01-05 09:00"));
    CHECK(next_firing("5/25 * * * *", "2026-01-01 00:30") == utc("2026-01-01 00:55"));
    CHECK(next_firing("0 0 * * 7", "2026-01-01 00:00") == utc("2026-01-04 00:00"));
    CHECK(next_firing("0 0 * * sat-sun", "2026-01-03 00:00") == utc("2026-01-04 00:00"));
    CHECK(next_firing("0 0 13 * fri", "2026-01-09 00:00") == utc("2026-01-13 00:00"));
    CHECK(next_firing("0 0 */2 * fri", "2026-01-01 00:00") == utc("2026-01-09 00:00"));
    CHECK(next_firing("0 0 29 feb *", "2096-03-01 00:00") == utc("2104-02-29 00:00"));
    CHECK(next_firing("@yearly", "2026-01-01 00:00") == utc("2027-01-01 00:00"));
    CHECK(next_firing("0 */24 * * *", "2026-01-01 00:00") == utc("2026-01-02 00:00"));
    CHECK(next_firing("*/60 * * * *", "2026-01-01 00:00") == utc("2026-01-01 01:00"));
    CHECK(next_firing("0 0 */31 */12 *", "2026-01-01 00:00") == utc("2027-01-01 00:00"));
    CHECK_THROWS_WITH(peerd::cron_expression("*/90 * * * *"), Contains("it takes 1 to 60"));
    for (const char* const bad :
         {"", "* * * *", "* * * * * *", "60 * * * *", "* 24 * * *", "* * 0 * *", "* * * 13 *", "* * * * 8", "5-1 * * * *", "*/0 * * * *",
          "1, * * * *", "-1 * * * *", "0 0 30 2 *", "@reboot", "99999999999 * * * *"}) {
        CAPTURE(bad);
        CHECK_THROWS_WITH(peerd::cron_expression(bad), Contains("invalid cron expression"));
    }
    CHECK_THROWS_WITH(peerd::cron_expression("*/0 * * * *"), Contains("the step cannot be \"0\""));
    CHECK_THROWS_WITH(peerd::cron_expression("5-1 * * * *"), Contains("5-1 runs backwards"));
    CHECK_THROWS_WITH(peerd::cron_expression("0 0 * * monday"), Contains("three letters such as mon"));
    CHECK_THROWS_WITH(peerd::cron_expression("@reboot"), Contains("@reboot is not supported"));
    for (const char* const bad : {"", "Mars/Olympus", "../../etc/passwd", "/etc/localtime", "localtime"})
        CHECK_THROWS(peerd::time_zone(bad));
}

TEST_CASE("a skipped time fires at the clock change, and a repeated one fires once") {
    if (!has_zones()) return;
    CHECK(next_firing("30 2 * * *", "2026-03-28 12:00", "Europe/Berlin") == utc("2026-03-29 01:00"));
    CHECK(next_firing("30 2 * * *", "2026-03-29 01:00", "Europe/Berlin") == utc("2026-03-30 00:30"));
    CHECK(next_firing("30 2 * * *", "2026-10-24 12:00", "Europe/Berlin") == utc("2026-10-25 00:30"));
    CHECK(next_firing("30 2 * * *", "2026-10-25 00:30", "Europe/Berlin") == utc("2026-10-26 01:30"));
    CHECK(next_firing("30 * * * *", "2026-10-25 00:30", "Europe/Berlin") == utc("2026-10-25 01:30"));
    CHECK(next_firing("30 * * * *", "2026-03-29 00:30", "Europe/Berlin") == utc("2026-03-29 01:30"));
}

TEST_CASE("firings agree with a clock that is watched minute by minute") {
    if (!has_zones()) return;
    const std::pair<const char*, const char*> changes[] = {
        {"Europe/Berlin", "2026-03-29 00:00"},       {"Europe/Berlin", "2026-10-25 00:00"},    {"Australia/Lord_Howe", "2026-04-04 00:00"},
        {"Australia/Lord_Howe", "2026-10-03 00:00"}, {"America/Santiago", "2026-04-05 00:00"}, {"America/Santiago", "2026-09-06 00:00"},
        {"Pacific/Apia", "2011-12-30 00:00"},        {"America/New_York", "2050-11-06 00:00"}};
    for (unsigned seed = 0; seed < 240; ++seed) {
        std::mt19937 random(seed);
        const auto& change = changes[seed % std::size(changes)];
        const std::set<std::int64_t> minutes{std::int64_t(random() % 60), std::int64_t(random() % 4 * 15)};
        const std::set<std::int64_t> hours{std::int64_t(random() % 4), std::int64_t(random() % 2 * 23)};
        const bool is_hourly = random() % 3 == 0;
        const auto list = [](const auto& values) { return std::to_string(*values.begin()) + "," + std::to_string(*values.rbegin()); };
        const std::string text = list(minutes) + " " + (is_hourly ? "*" : list(hours)) + " * * *";
        CAPTURE(seed, text, change.first);
        const peerd::cron_expression cron(text);
        const peerd::time_zone zone(change.first);
        const auto matches = [&](std::int64_t local) {
            return minutes.contains(local / 60 % 60) && (is_hourly || hours.contains(local / 3600 % 24));
        };

        const std::int64_t start = utc(change.second) - day;
        std::int64_t previous = start;
        std::int64_t latest_shown = zone.to_local(start);
        for (std::int64_t now = start + 60; now < start + 3 * day; now += 60) {
            bool fires = is_hourly && matches(zone.to_local(now));
            for (; !is_hourly && latest_shown < zone.to_local(now); latest_shown += 60) fires = fires || matches(latest_shown + 60);
            if (!fires) continue;
            REQUIRE(cron.next_after(previous, zone) == now);
            REQUIRE(cron.next_after(now - 1, zone) == now);
            previous = now;
        }
        REQUIRE(cron.last_between(start, start + 3 * day - 1, zone) == previous);
    }
}

TEST_CASE("a daily 02:30 job starts once per day across clock changes and lost leaders") {
    if (!has_zones()) return;
    const peerd::time_zone berlin("Europe/Berlin");
    for (unsigned seed = 0; seed < 4; ++seed) {
        CAPTURE(seed);
        std::mt19937 random(seed);
        schedule_world world;
        const std::int64_t start = world.stored.read.handled = utc("2026-01-01 00:00");
        schedule_world::leader deposed = world.stored;
        for (std::int64_t now = start; now < start + 365 * day - 7200; now += std::int64_t(random() % 3600)) {
            const auto skew = std::int64_t(random() % 600) - 300;
            if (random() % 16 == 0) world.act(std::exchange(deposed, world.stored), now + skew, false);
            world.act(schedule_world::leader(world.stored), now + skew, random() % 4 == 0);
        }
        std::set<std::int64_t> days;
        for (const auto& each : world.jobs) days.insert(berlin.to_local(each.second) / day);
        CHECK(world.jobs.size() == 365);
        CHECK(days.size() == 365);
    }
}

TEST_CASE("missed and overlapping runs follow their policies") {
    using peerd::missed_policy;
    using peerd::overlap_policy;
    const std::int64_t noon = utc("2026-01-01 12:00");
    const auto step = [](missed_policy missed, overlap_policy overlap, peerd::schedule_progress from, std::int64_t now, bool is_active) {
        return peerd::step_schedule({"0 * * * *", "UTC", missed, overlap}, from, now, is_active);
    };
    const peerd::schedule_progress years_ago{.handled = noon - 3000 * day};
    CHECK(step(missed_policy::once, overlap_policy::skip, years_ago, noon + 1800, false).next.pending == noon);
    CHECK(step(missed_policy::skip, overlap_policy::skip, years_ago, noon + 60, false).next.pending == noon);
    const peerd::schedule_progress dropped{.handled = noon, .skipped = noon};
    CHECK(step(missed_policy::skip, overlap_policy::skip, years_ago, noon + 61, false).next == dropped);
    CHECK(step(missed_policy::once, overlap_policy::skip, years_ago, noon, true).next == dropped);
    CHECK(step(missed_policy::once, overlap_policy::skip, dropped, noon - 7200, false).next == dropped);  // the clock was set back

    const peerd::schedule_progress waiting = step(missed_policy::skip, overlap_policy::queue, years_ago, noon, true).next;
    CHECK_FALSE(step(missed_policy::skip, overlap_policy::queue, waiting, noon + day, true).submits);
    CHECK(step(missed_policy::skip, overlap_policy::queue, waiting, noon + day, false).next.started == noon);
    CHECK(step(missed_policy::skip, overlap_policy::allow, waiting, noon, true).submits);
    CHECK(peerd::scheduled_job_id("n", noon) == "n-20260101T1200Z");
}

TEST_CASE("a schedule follows a clock that was set back far") {
    const std::int64_t noon = utc("2026-01-01 12:00");
    const auto handled_after = [noon](const char* cron, std::int64_t setback) {
        const peerd::schedule_progress ahead{.handled = noon + setback};
        const std::int64_t handled = peerd::step_schedule({cron}, ahead, noon, false).next.handled;
        CHECK(peerd::is_due({cron}, ahead, noon) == (handled == noon));
        return handled - noon;
    };
    CHECK(handled_after("* * * * *", 30 * day) == 0);
    CHECK(handled_after("* * * * *", 600) == 0);
    CHECK(handled_after("* * * * *", 120) == 120);
    CHECK(handled_after("30 12 * * *", 7200) == 7200);
    CHECK(handled_after("30 12 * * *", 2 * day) == 0);
}

}  // namespace covey_test_apps
