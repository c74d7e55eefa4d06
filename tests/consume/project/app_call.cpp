// Calls an app that has no address, which covey::app refuses.
#include <covey/app.hpp>
#include <covey/covey.hpp>

#include <cstdlib>
#include <string_view>

int main() {
    unsetenv("COVEY_APPS_FILE");
    try {
        const covey::app::function<int(int)> square("numbers", "square");
        covey::sync_wait(square.call(3));
    } catch (const covey::error& refusal) {
        return std::string_view(refusal.what()).find("COVEY_APPS_FILE") != std::string_view::npos ? 0 : 1;
    }
    return 1;
}
